"""Read metrics from any JSON endpoint, configured by a URL template and a JSONPath."""

import asyncio
import re
from collections.abc import Callable, Mapping
from decimal import Decimal
from typing import Any, Final
from urllib.parse import quote, urlsplit

import jsonpath
import msgspec
from yarl import URL

from controller.api import selectors
from controller.api.observed import ExternalReading, ObjectReading, ReadFailure
from controller.api.quantity import QuantityError, milli
from controller.kube.errors import ConfigurationError
from controller.kube.rest.error_mapping import TRANSPORT_ERRORS, clear_tracebacks, to_transport_error
from controller.kube.rest.sessions import CertificatesError
from controller.metrics.bulkhead import Bulkhead, BulkheadError
from controller.metrics.cache import SingleFlightCache
from controller.metrics.client import ExternalQuery, MetricNotFound, MetricQuery, MetricResult, ObjectQuery
from controller.metrics.http import SecretError, read_secret, sessions_to
from controller.util.flags import is_host
from controller.util.timestamps import NANOSECONDS, parse_rfc3339

TIMEOUT_S: Final = 10.0
BODY_BYTES_MAX: Final = 1024 * 1024
CONCURRENT_MAX: Final = 20
VALUES_MAX: Final = 10_000
_ON_LOOP_BYTES_MAX: Final = 32 * 1024
"""Larger responses are parsed in a thread. This size takes about 3 ms."""

_OPTIONS: Final = {"url", "value", "timestamp", "token-file", "ca-file"}
_TIME_MAX_S: Final = 10**10
_NEEDED: Final = ("url", "value")
_PLACEHOLDERS: Final = {"namespace", "metric", "selector", "kind", "name"}
_PLACEHOLDER: Final = re.compile(r"\{([^{}]*)\}")
_DIGITS_MAX: Final = 40
_NOT_FOUND: Final = 404
_OK: Final = 200
_JSON: Final = msgspec.json.Decoder(float_hook=Decimal)
_OPTION_FLAG: Final = "--metrics-source-option: http-json"
_JSON_TYPES: Final = {dict: "an object", list: "an array", bool: "a boolean", type(None): "null", str: "a string"}


class _Failed(Exception):
    """The request failed or the response is invalid."""


class _Nothing(Exception):
    """The endpoint returned 404."""


class HttpJsonMetricsClient:
    """Reads External and Object metrics from a JSON endpoint."""

    def __init__(self, options: Mapping[str, str], time_s: Callable[[], float], fresh_s: float) -> None:
        """Create a client that caches responses for `ttl_s`.

        Raises:
            ConfigurationError: An option is missing, unknown or invalid.
        """
        if unknown := set(options) - _OPTIONS:
            known = ", ".join(sorted(_OPTIONS))
            raise ConfigurationError(f"{_OPTION_FLAG}.{min(unknown)} is not known; known are {known}")
        for name in _NEEDED:
            if not options.get(name):
                raise ConfigurationError(f"{_OPTION_FLAG}.{name}=… is needed")
        self._url = _checked_url(options["url"])
        self._path = _compiled("value", options["value"])
        self._times = _compiled("timestamp", options["timestamp"]) if options.get("timestamp") else None
        self._token_file = options.get("token-file", "")
        self._bulkhead = Bulkhead(CONCURRENT_MAX, TIMEOUT_S)
        self._sessions = sessions_to(self._host, tls=self._url.startswith("https:"), ca_file=options.get("ca-file", ""))
        self._answers: SingleFlightCache[str, ExternalReading | ReadFailure] = SingleFlightCache(
            self._answer, time_s, fresh_s
        )

    async def read(self, question: MetricQuery) -> MetricResult:
        """Read all matching values for an External metric, or exactly one for an Object metric."""
        if not isinstance(question, ExternalQuery | ObjectQuery):
            return MetricNotFound("http-json serves only External and Object metrics")
        try:
            found = await self._answers.get(self._url_of(question))
        except _Nothing as error:
            return MetricNotFound(str(error))
        except (_Failed, selectors.SelectorError) as error:
            return ReadFailure(str(error))
        if isinstance(found, ReadFailure) or isinstance(question, ExternalQuery):
            return found
        if len(found.values_milli) != 1:
            return ReadFailure(f"the JSONPath finds {len(found.values_milli)} values where one is needed")
        return ObjectReading(found.values_milli[0], found.timestamp_ns)

    async def close(self) -> None:
        """Close the connections."""
        await self._sessions.close()

    def _url_of(self, question: ExternalQuery | ObjectQuery) -> str:
        metric = question.metric
        selector = "" if metric.selector is None else selectors.from_object(metric.selector).text
        if selector and "{selector}" not in self._url:
            # Ignoring the selector would return the value of the wrong series.
            raise _Failed("the metric has a selector, but http-json.url has no {selector} placeholder")
        values = {"namespace": question.namespace, "metric": metric.name, "selector": selector, "kind": "", "name": ""}
        if isinstance(question, ObjectQuery):
            values |= {"kind": question.described.kind, "name": question.described.name}
        return _PLACEHOLDER.sub(lambda matched: quote(values[matched[1]], safe=""), self._url)

    async def _answer(self, url: str) -> ExternalReading | ReadFailure:
        """Fetch and parse a document. Parse failures are returned, so that they are cached too."""
        body = await self._body(url)
        if len(body) > _ON_LOOP_BYTES_MAX:
            return await asyncio.to_thread(self._extracted, body)
        return self._extracted(body)

    def _extracted(self, body: bytes) -> ExternalReading | ReadFailure:
        try:
            document = _JSON.decode(body)
        except (msgspec.MsgspecError, ValueError, ArithmeticError, RecursionError) as error:
            return ReadFailure(f"the answer of {self._host} is no JSON: {error}")
        try:
            values_milli = tuple(_milli(found) for found in _found(self._path, document))
            times_ns = () if self._times is None else tuple(_time_ns(found) for found in _found(self._times, document))
        except _Failed as error:
            return ReadFailure(str(error))
        # One timestamp covers the whole document. If only some values have a timestamp, the age is unknown.
        dated = len(times_ns) == 1 or len(times_ns) >= len(values_milli)
        return ExternalReading(values_milli, min(times_ns, default=None) if dated else None)

    async def _body(self, url: str) -> bytes:
        asked, headers = URL(url, encoded=True), {"Accept": "application/json"}
        try:
            if self._token_file:
                headers["Authorization"] = f"Bearer {read_secret(self._token_file, 'http-json')}"
            async with (
                self._bulkhead.permit(url),
                await self._sessions.current() as http,
                http.get(asked, headers=headers, allow_redirects=False) as answer,
            ):
                if answer.status == _NOT_FOUND:
                    raise _Nothing(f"{self._host} answered with HTTP status 404")
                if answer.status != _OK:
                    raise _Failed(f"{self._host} answered with HTTP status {answer.status}")
                body = await answer.content.read(BODY_BYTES_MAX + 1)
                while len(body) <= BODY_BYTES_MAX and (more := await answer.content.read(BODY_BYTES_MAX)):
                    body += more
        except SecretError as error:
            raise _Failed(str(error)) from error
        except (BulkheadError, CertificatesError) as error:
            raise _Failed(f"{self._host}: {error}") from error
        except TRANSPORT_ERRORS as error:
            raise _Failed(f"{self._host}: {to_transport_error(error)}") from clear_tracebacks(error)
        if len(body) > BODY_BYTES_MAX:
            raise _Failed(f"the answer of {self._host} is larger than {BODY_BYTES_MAX} bytes")
        return body

    @property
    def _host(self) -> str:
        return f"http-json at {urlsplit(self._url).netloc}"


def _compiled(option: str, text: str) -> jsonpath.JSONPath | jsonpath.CompoundJSONPath:
    try:
        return jsonpath.compile(text)
    except jsonpath.JSONPathError as error:
        raise ConfigurationError(f"{_OPTION_FLAG}.{option}: {text!r} is no JSONPath: {_reason(error)}") from error


def _reason(error: jsonpath.JSONPathError) -> str:
    """Describe the error in one line, without the library's multi-line position marker."""
    reason = str(error).partition("\n")[0]
    if error.token is None or error.token.index < 0:  # The error is at the end of the path.
        return reason
    return f"{reason} (at character {error.token.index + 1})"


def _found(path: jsonpath.JSONPath | jsonpath.CompoundJSONPath, document: Any) -> list[Any]:
    try:
        found = path.findall(document)
    except jsonpath.JSONPathError as error:
        raise _Failed(f"the JSONPath cannot be applied: {_reason(error)}") from error
    if len(found) > VALUES_MAX:
        raise _Failed(f"the JSONPath finds {len(found)} values, more than {VALUES_MAX}")
    return list(found)


def _time_ns(value: Any) -> int:
    """Convert Unix seconds or an RFC 3339 string to nanoseconds."""
    if isinstance(value, int | Decimal) and not isinstance(value, bool) and -_TIME_MAX_S < value < _TIME_MAX_S:
        return int(value * NANOSECONDS)
    if isinstance(value, str):
        try:
            return parse_rfc3339(value)
        except ValueError as error:
            raise _Failed(f"invalid timestamp: {error}") from error
    raise _Failed(f"invalid timestamp: got {_kind_of(value)}, expected Unix seconds or RFC 3339")


def _kind_of(value: Any) -> str:
    return _JSON_TYPES.get(type(value), "a number")


def _checked_url(url: str) -> str:
    for matched in _PLACEHOLDER.finditer(url):
        if matched[1] not in _PLACEHOLDERS:
            known = ", ".join(f"{{{name}}}" for name in sorted(_PLACEHOLDERS))
            raise ConfigurationError(f"{_OPTION_FLAG}.url: {matched[0]} is not known; known are {known}")
    try:
        parts = urlsplit(url)
        _ = parts.port
    except ValueError as error:
        raise ConfigurationError(f"{_OPTION_FLAG}.url: {error}") from error
    if parts.scheme not in ("http", "https") or not parts.hostname or "{" in parts.netloc:
        # A placeholder in the host would let HPA authors send requests to any server.
        raise ConfigurationError(f"{_OPTION_FLAG}.url: expected an http or https URL with a fixed host")
    if not is_host(parts.hostname):
        raise ConfigurationError(f"{_OPTION_FLAG}.url: {parts.hostname!r} cannot be the name of a host")
    if parts.username or parts.password:
        raise ConfigurationError(f"{_OPTION_FLAG}.url: no user or password may stand there; use http-json.token-file")
    return url


def _milli(value: Any) -> int:
    """Convert a number or quantity string to milli-units, rounding away from zero."""
    if isinstance(value, bool) or not isinstance(value, int | Decimal | str):
        raise _Failed(f"the JSONPath finds {_kind_of(value)} where a number is needed")
    if isinstance(value, Decimal):
        if not value.is_finite() or value.adjusted() > _DIGITS_MAX:
            raise _Failed(f"a number of {value.adjusted() + 1} digits is out of bounds")
        # A decaying rate can be as small as 3E-314, which is too long to write out.
        value = f"{value:f}" if value.adjusted() >= -_DIGITS_MAX else str(value)
    try:
        return milli(str(value))
    except (QuantityError, ValueError) as error:
        raise _Failed(f"the JSONPath matched an invalid number: {str(error)[:200]}") from error
