"""Paths and queries of requests, as URLs have them.

Nearly all of them need no encoding, and to ask whether one does takes a tenth of what encoding takes.
"""

import re
from collections.abc import Mapping
from typing import Final
from urllib.parse import quote, urlencode

from controller.kube.errors import ClientError

_SAFE: Final = "*:@!$&()+,;=~"
_PLAIN_SEGMENT: Final = re.compile(r"[a-zA-Z0-9._~*:@!$&()+,;=-]+").fullmatch
_PLAIN_VALUE: Final = re.compile(r"[a-zA-Z0-9._~*:@!$(),/=-]*").fullmatch


def path_of(*segments: str) -> str:
    """A URL path of these segments, each percent-encoded; `*` stays, as the custom metrics API has it.

    Raises:
        Rejected: a segment that would lead to another path.
    """
    path = ""
    for segment in segments:
        if segment in (".", ".."):
            raise ClientError(f"{segment!r} cannot be part of a path")
        if segment:
            path += f"/{segment if _PLAIN_SEGMENT(segment) else quote(segment, safe=_SAFE)}"
    return path


def query_of(query: Mapping[str, str]) -> str:
    """What follows the question mark of a URL; the names need no encoding."""
    if all(map(_PLAIN_VALUE, query.values())):
        return "&".join([f"{name}={value}" for name, value in query.items()])
    return urlencode(query)
