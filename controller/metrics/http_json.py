"""Read metrics from any JSON endpoint, configured by a URL template and a JSONPath."""

import asyncio
import re
from collections.abc import Callable, Mapping
from decimal import Decimal
from http import HTTPStatus
from typing import Any, Final
from urllib.parse import quote, urlsplit

import jsonpath
import msgspec
from yarl import URL

from controller.api import selectors
from controller.api.observed import ExternalReading, ObjectReading, ReadFailure
from controller.api.quantity import QuantityError, milli
from controller.kube.bulkhead import Bulkhead, BulkheadError
from controller.kube.errors import ConfigurationError
from controller.kube.rest.error_mapping import TRANSPORT_ERRORS, clear_tracebacks, to_transport_error
from controller.kube.rest.sessions import CertificatesError
from controller.metrics.cache import SingleFlightCache
from controller.metrics.client import ExternalQuery, MetricNotFound, MetricQuery, MetricResult, ObjectQuery
from controller.metrics.http import SecretError, build_paced_reader, build_sessions, read_secret
from controller.util.flags import is_host
from controller.util.timestamps import NANOSECONDS, parse_rfc3339

TIMEOUT_S: Final = 10.0
BODY_BYTES_MAX: Final = 1024 * 1024
PERMITS: Final = 20
VALUES_MAX: Final = 10_000
_ON_LOOP_BYTES_MAX: Final = 32 * 1024
"""Larger responses are parsed in a thread. This size takes about 3 ms."""

_OPTIONS: Final = {"url", "value", "timestamp", "token-file", "ca-file"}
_TIME_MAX_S: Final = 10**10
_REQUIRED: Final = ("url", "value")
_PLACEHOLDERS: Final = {"namespace", "metric", "selector", "kind", "name"}
_PLACEHOLDER: Final = re.compile(r"\{([^{}]*)\}")
_DIGITS_MAX: Final = 40
_JSON: Final = msgspec.json.Decoder(float_hook=Decimal)
_OPTION_FLAG: Final = "--metrics-source-option: http-json"
_JSON_TYPES: Final = {dict: "an object", list: "an array", bool: "a boolean", type(None): "null", str: "a string"}


class _ReadError(Exception):
    """The request failed or the response is invalid."""


class _NotFoundError(Exception):
    """The endpoint returned 404."""


class HttpJsonMetricsClient:
    """Reads External and Object metrics from a JSON endpoint."""

    def __init__(self, options: Mapping[str, str], time_s: Callable[[], float], ttl_s: float) -> None:
        """Create a client that caches responses for `ttl_s`.

        Raises:
            ConfigurationError: An option is missing, unknown or invalid.
        """
        if unknown := set(options) - _OPTIONS:
            known = ", ".join(sorted(_OPTIONS))
            raise ConfigurationError(f"{_OPTION_FLAG}.{min(unknown)} is unknown; expected one of {known}")
        for name in _REQUIRED:
            if not options.get(name):
                raise ConfigurationError(f"{_OPTION_FLAG}.{name} is required")
        self._url = _validate_url(options["url"])
        self._host = f"http-json at {urlsplit(self._url).netloc}"
        self._path = _compile_path("value", options["value"])
        self._timestamp_path = _compile_path("timestamp", options["timestamp"]) if options.get("timestamp") else None
        self._token_file = options.get("token-file", "")
        self._bulkhead = Bulkhead(PERMITS, TIMEOUT_S)
        self._reader = build_paced_reader()
        self._sessions = build_sessions(
            self._host, tls=self._url.startswith("https:"), ca_file=options.get("ca-file", "")
        )
        self._cache: SingleFlightCache[tuple[str, str], ExternalReading | ReadFailure] = SingleFlightCache(
            self._fetch, time_s, ttl_s
        )

    async def read(self, query: MetricQuery) -> MetricResult:
        """Read all matching values for an External metric, or exactly one for an Object metric."""
        if not isinstance(query, ExternalQuery | ObjectQuery):
            return MetricNotFound("http-json serves only External and Object metrics")
        try:
            # Namespaces do not share requests, because a shared request waits in the queue of only one of them.
            found = await self._cache.get((query.namespace, self._build_url(query)))
        except _NotFoundError as error:
            return MetricNotFound(str(error))
        except (_ReadError, selectors.SelectorError) as error:
            return ReadFailure(str(error))
        if isinstance(found, ReadFailure) or isinstance(query, ExternalQuery):
            return found
        if len(found.values_milli) != 1:
            return ReadFailure(f"the JSONPath matched {len(found.values_milli)} values, expected one")
        return ObjectReading(found.values_milli[0], found.timestamp_ns)

    async def close(self) -> None:
        """Close the connections."""
        await self._sessions.close()

    def _build_url(self, query: ExternalQuery | ObjectQuery) -> str:
        metric = query.metric
        selector = query.metric.parse_selector().text
        if selector and "{selector}" not in self._url:
            # Ignoring the selector would return the value of the wrong series.
            raise _ReadError("the metric has a selector, but http-json.url has no {selector} placeholder")
        values = {"namespace": query.namespace, "metric": metric.name, "selector": selector, "kind": "", "name": ""}
        if isinstance(query, ObjectQuery):
            values |= {"kind": query.described.kind, "name": query.described.name}
        return _PLACEHOLDER.sub(lambda matched: quote(values[matched[1]], safe=""), self._url)

    async def _fetch(self, key: tuple[str, str]) -> ExternalReading | ReadFailure:
        """Fetch and parse a document. Parse failures are returned, so that they are cached too."""
        body = await self._get_body(key[1])
        if len(body) > _ON_LOOP_BYTES_MAX:
            return await asyncio.to_thread(self._parse, body)
        return self._parse(body)

    def _parse(self, body: bytes) -> ExternalReading | ReadFailure:
        try:
            document = _JSON.decode(body)
        except (msgspec.MsgspecError, ValueError, ArithmeticError, RecursionError) as error:
            return ReadFailure(f"the response from {self._host} is not valid JSON: {error}")
        try:
            values_milli = tuple(_parse_milli(found) for found in _find_all(self._path, document))
            timestamps = [] if self._timestamp_path is None else _find_all(self._timestamp_path, document)
            times_ns = [_parse_time_ns(found) for found in timestamps]
        except _ReadError as error:
            return ReadFailure(str(error))
        # One timestamp covers the whole document. If only some values have a timestamp, the age is unknown.
        has_timestamp = len(times_ns) == 1 or len(times_ns) >= len(values_milli)
        return ExternalReading(values_milli, min(times_ns, default=None) if has_timestamp else None)

    async def _get_body(self, url: str) -> bytes:
        target = URL(url, encoded=True)
        headers = {"Accept": "application/json"}
        try:
            if self._token_file:
                headers["Authorization"] = f"Bearer {read_secret(self._token_file, 'http-json')}"
            async with (
                self._bulkhead.permit(url),
                await self._sessions.current() as http,
                http.get(target, headers=headers, allow_redirects=False) as response,
            ):
                if response.status == HTTPStatus.NOT_FOUND:
                    raise _NotFoundError(f"{self._host} returned HTTP status 404")
                if response.status != HTTPStatus.OK:
                    raise _ReadError(f"{self._host} returned HTTP status {response.status}")
                body = await self._reader.read(response, BODY_BYTES_MAX + 1)
        except SecretError as error:
            raise _ReadError(str(error)) from error
        except (BulkheadError, CertificatesError) as error:
            raise _ReadError(f"{self._host}: {error}") from error
        except TRANSPORT_ERRORS as error:
            raise _ReadError(f"{self._host}: {to_transport_error(error)}") from clear_tracebacks(error)
        if len(body) > BODY_BYTES_MAX:
            raise _ReadError(f"the response from {self._host} is larger than {BODY_BYTES_MAX} bytes")
        return body


def _compile_path(option: str, text: str) -> jsonpath.JSONPath | jsonpath.CompoundJSONPath:
    try:
        return jsonpath.compile(text)
    except jsonpath.JSONPathError as error:
        raise ConfigurationError(
            f"{_OPTION_FLAG}.{option}: {text!r} is not a valid JSONPath: {_describe_path_error(error)}"
        ) from error


def _describe_path_error(error: jsonpath.JSONPathError) -> str:
    """Describe the error in one line, without the library's multi-line position marker."""
    reason = str(error).partition("\n")[0]
    if error.token is None or error.token.index < 0:  # The error is at the end of the path.
        return reason
    return f"{reason} (at character {error.token.index + 1})"


def _find_all(path: jsonpath.JSONPath | jsonpath.CompoundJSONPath, document: Any) -> list[Any]:
    try:
        found = path.findall(document)
    except jsonpath.JSONPathError as error:
        raise _ReadError(f"the JSONPath cannot be applied: {_describe_path_error(error)}") from error
    if len(found) > VALUES_MAX:
        raise _ReadError(f"the JSONPath matched {len(found)} values, more than {VALUES_MAX}")
    return list(found)


def _parse_time_ns(value: Any) -> int:
    """Convert Unix seconds or an RFC 3339 string to nanoseconds."""
    if isinstance(value, int | Decimal) and not isinstance(value, bool) and -_TIME_MAX_S < value < _TIME_MAX_S:
        return int(value * NANOSECONDS)
    if isinstance(value, str):
        try:
            return parse_rfc3339(value)
        except ValueError as error:
            raise _ReadError(f"invalid timestamp: {error}") from error
    raise _ReadError(f"invalid timestamp: got {_describe_type(value)}, expected Unix seconds or RFC 3339")


def _describe_type(value: Any) -> str:
    return _JSON_TYPES.get(type(value), "a number")


def _validate_url(url: str) -> str:
    for matched in _PLACEHOLDER.finditer(url):
        if matched[1] not in _PLACEHOLDERS:
            known = ", ".join(f"{{{name}}}" for name in sorted(_PLACEHOLDERS))
            raise ConfigurationError(f"{_OPTION_FLAG}.url: {matched[0]} is unknown; expected one of {known}")
    try:
        parts = urlsplit(url)
        _ = parts.port
    except ValueError as error:
        raise ConfigurationError(f"{_OPTION_FLAG}.url: {error}") from error
    if parts.scheme not in ("http", "https") or not parts.hostname or "{" in parts.netloc:
        # A placeholder in the host would let HPA authors send requests to any server.
        raise ConfigurationError(f"{_OPTION_FLAG}.url: expected an http or https URL with a fixed host")
    if not is_host(parts.hostname):
        raise ConfigurationError(f"{_OPTION_FLAG}.url: {parts.hostname!r} is not a valid hostname")
    if parts.username or parts.password:
        raise ConfigurationError(f"{_OPTION_FLAG}.url: the URL must not contain credentials; use http-json.token-file")
    return url


def _parse_milli(value: Any) -> int:
    """Convert a number or quantity string to milli-units, rounding away from zero."""
    if isinstance(value, bool) or not isinstance(value, int | Decimal | str):
        raise _ReadError(f"the JSONPath matched {_describe_type(value)}, expected a number")
    if isinstance(value, Decimal):
        if not value.is_finite() or value.adjusted() > _DIGITS_MAX:
            raise _ReadError(f"a number of {value.adjusted() + 1} digits is out of bounds")
        # A decaying rate can be as small as 3E-314, which is too long to write out.
        value = f"{value:f}" if value.adjusted() >= -_DIGITS_MAX else str(value)
    try:
        return milli(str(value))
    except (QuantityError, ValueError) as error:
        raise _ReadError(f"the JSONPath matched an invalid number: {str(error)[:200]}") from error
