"""Structured logging setup, in JSON or console format."""

import json
import logging
import sys
from contextlib import suppress
from typing import Any, Final, TextIO, cast

import msgspec
import structlog

from controller.util.text import escape_controls, escape_json_controls

LEVELS: Final = {"debug": logging.DEBUG, "info": logging.INFO, "warning": logging.WARNING, "error": logging.ERROR}
FORMATS: Final = ("json", "console")


def configure(level: str, log_format: str, stream: TextIO | None = None) -> None:
    """Configure structlog, and send standard library log records through the same renderer.

    Args:
        level: Minimum level, a key of `LEVELS`. Libraries log only warnings and errors.
        log_format: One of `FORMATS`.
        stream: Destination, by default standard error. Write errors are ignored.
    """
    stream = stream or sys.stderr
    output = cast("TextIO", _BestEffortStream(stream))
    shared: list[structlog.typing.Processor] = [
        structlog.stdlib.add_log_level,
        structlog.processors.TimeStamper(fmt="iso", utc=True, key="time"),
        structlog.processors.StackInfoRenderer(),
    ]
    if log_format == "json":
        renderers: list[structlog.typing.Processor] = [
            # Local variables can contain credentials.
            structlog.processors.ExceptionRenderer(structlog.tracebacks.ExceptionDictTransformer(show_locals=False)),
            structlog.processors.EventRenamer("message"),
            structlog.processors.JSONRenderer(serializer=_encode_json),
        ]
    else:
        renderers = [
            _escape_values,
            structlog.dev.ConsoleRenderer(
                colors=stream.isatty(),
                timestamp_key="time",
                pad_event_to=36,
                exception_formatter=structlog.dev.plain_traceback,
            ),
        ]
    structlog.configure(
        processors=[*shared, *renderers],
        wrapper_class=structlog.make_filtering_bound_logger(LEVELS[level]),
        logger_factory=structlog.WriteLoggerFactory(file=output),
    )
    handler = logging.StreamHandler(output)
    handler.setFormatter(
        structlog.stdlib.ProcessorFormatter(
            foreign_pre_chain=shared,
            processors=[structlog.stdlib.ProcessorFormatter.remove_processors_meta, *renderers],
        )
    )
    root = logging.getLogger()
    root.handlers[:] = [handler]
    root.setLevel(max(LEVELS[level], logging.WARNING))


class _BestEffortStream:
    """Stream wrapper that ignores I/O errors, so that a full disk or closed pipe cannot fail a sync."""

    def __init__(self, stream: TextIO) -> None:
        self._stream = stream

    def write(self, text: str) -> None:
        with suppress(OSError):
            self._stream.write(text)

    def flush(self) -> None:
        with suppress(OSError):
            self._stream.flush()


def _escape_values(_logger: object, _method: str, event: structlog.typing.EventDict) -> structlog.typing.EventDict:
    """Escape the strings without a space. The console renderer escapes only the strings that it quotes."""
    for key, value in event.items():
        if isinstance(value, str) and " " not in value:
            event[key] = escape_controls(value)
    return event


def _encode_json(event: dict[str, Any], **_: Any) -> str:
    # A fixed order of the main keys keeps raw JSON logs readable.
    first = {key: event[key] for key in ("time", "level", "message") if key in event}
    try:
        return escape_json_controls(msgspec.json.encode(first | event, enc_hook=repr)).decode()
    except UnicodeEncodeError:  # File names can contain lone surrogates, which msgspec rejects.
        return json.dumps(first | event, default=repr)
