"""URL paths for APIs that kubernetes-asyncio has no generated methods for."""

from urllib.parse import quote

from controller.kube.errors import ClientError


def path_of(*segments: str) -> str:
    """Join the non-empty segments into a percent-encoded path. `*` is kept for the custom metrics API.

    Raises:
        ClientError: A segment is `.` or `..`.
    """
    for segment in segments:
        if segment in (".", ".."):
            raise ClientError(f"invalid URL path segment {segment!r}")
    return "".join("/" + quote(segment, safe="*:@!$&()+,;=~") for segment in segments if segment)
