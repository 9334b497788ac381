"""The Prometheus HTTP API for instant queries and series metadata."""

import math
import re
from collections.abc import Mapping
from contextlib import suppress
from functools import partial
from typing import Any

import msgspec
from aiohttp import web

from lab.clock import LabClock, parse_timestamp
from lab.listener import LoopbackServer
from lab.prometheus.promql import (
    PromQLError,
    UnsupportedPromQLError,
    evaluate,
    evaluate_range_selector,
    select_series,
)
from lab.prometheus.series import CPU, NAME_LABEL, REQUESTS, SeriesStore, has_samples_between


class LabPrometheus(LoopbackServer):
    """Serves a `SeriesStore` on 127.0.0.1. `clock` gives the default query time."""

    def __init__(self, clock: LabClock, store: SeriesStore) -> None:
        super().__init__()
        self.store = store
        self._clock = clock

    async def handle(self, request: web.BaseRequest) -> web.StreamResponse:
        """Return the result of a query or a series listing, or an error in the format of Prometheus."""
        endpoints = {"query": self._query, "series": self._list_series, "labels": self._list_labels}
        label = re.fullmatch(r"/api/v1/label/([^/]+)/values", request.path)
        name = label[1] if label else "NAME"
        endpoints[f"label/{name}/values"] = partial(self._list_values, name)
        endpoints["metadata"] = self._get_metadata
        if (endpoint := endpoints.get(request.path.removeprefix("/api/v1/"))) is None:
            text = f"the lab does not support {request.path}; under /api/v1, it serves {', '.join(endpoints)}"
            return _build_error_response(text, "not_found", 404)
        try:
            data = endpoint(await _read_parameters(request))
        except UnsupportedPromQLError as error:
            return _build_error_response(str(error), "execution", 422)
        except PromQLError as error:
            return _build_error_response(str(error), "bad_data", 400)
        return web.json_response(body=msgspec.json.encode({"status": "success", "data": data}))

    def _query(self, parameters: Mapping[str, list[str]]) -> Any:
        at_s = _parse_time_s(parameters, "time", self._clock.now().timestamp())
        query = parameters.get("query", [""])[0]
        if (matrix := evaluate_range_selector(query, self.store, at_s)) is not None:
            series = [
                {"metric": dict(sorted(key)), "values": [[round(s, 3), _format_value(value)] for s, value in samples]}
                for key, samples in matrix.items()
            ]
            return {"resultType": "matrix", "result": series}
        result = evaluate(query, self.store, at_s)
        at_s = round(at_s, 3)
        if not isinstance(result, dict):
            return {"resultType": "scalar", "result": [at_s, _format_value(result)]}
        vector = [{"metric": dict(sorted(key)), "value": [at_s, _format_value(value)]} for key, value in result.items()]
        return {"resultType": "vector", "result": vector}

    def _list_series(self, parameters: Mapping[str, list[str]]) -> Any:
        """Return the labels of the series that have samples in the time range and match any `match[]` selector."""
        start_s = _parse_time_s(parameters, "start", -math.inf)
        end_s = _parse_time_s(parameters, "end", math.inf)
        if not (selectors := parameters.get("match[]")):
            raise PromQLError("no match[] parameter provided")
        matches = {id(series): series for selector in selectors for series in select_series(selector, self.store)}
        return [series.labels for series in matches.values() if has_samples_between(series, start_s, end_s)]

    def _get_metadata(self, parameters: Mapping[str, list[str]]) -> Any:
        names = {series.labels[NAME_LABEL] for series in self.store}
        return {
            name: [{"type": "counter" if name in (CPU, REQUESTS) else "gauge", "help": "", "unit": ""}]
            for name in sorted(names.intersection(parameters.get("metric", names)))
        }

    def _list_labels(self, parameters: Mapping[str, list[str]]) -> Any:
        return sorted({label for labels in self._list_series(parameters) for label in labels})

    def _list_values(self, name: str, parameters: Mapping[str, list[str]]) -> Any:
        return sorted({labels[name] for labels in self._list_series(parameters) if name in labels})


async def _read_parameters(request: web.BaseRequest) -> dict[str, list[str]]:
    """Merge the URL query parameters with a POSTed form."""
    parameters: dict[str, list[str]] = {}
    for name, value in (*request.query.items(), *(await request.post()).items()):
        parameters.setdefault(name, []).append(str(value))
    return parameters


def _parse_time_s(parameters: Mapping[str, list[str]], name: str, default_s: float) -> float:
    """Parse a Unix time or an RFC 3339 time. Raise `PromQLError` if it is neither."""
    if name not in parameters:
        return default_s
    text = parameters[name][0]
    with suppress(ValueError):
        if math.isfinite(time_s := float(text)):
            return time_s
    try:
        return parse_timestamp(text).timestamp()
    except (ValueError, OverflowError) as error:
        raise PromQLError(f"invalid parameter {name!r}: cannot parse {text!r} to a valid timestamp") from error


def _build_error_response(message: str, kind: str, status: int) -> web.Response:
    return web.json_response({"status": "error", "errorType": kind, "error": message}, status=status)


def _format_value(value: float) -> str:
    """Format a sample value for the Prometheus API."""
    if math.isfinite(value):
        return repr(value).removesuffix(".0")
    if math.isnan(value):
        return "NaN"
    return "+Inf" if value > 0 else "-Inf"
