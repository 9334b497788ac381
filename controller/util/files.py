"""File change detection and readable operating system errors."""

import errno
import os
import stat
from collections.abc import Callable, Iterable
from pathlib import Path


def describe_error(error: OSError | ValueError) -> str:
    """Return a short description, such as `no such file or directory`, without the error number or path."""
    if not isinstance(error, OSError):
        return str(error)
    # OpenSSL errors have a `library` attribute, and their numbers are not errno values.
    if error.errno is not None and error.errno in errno.errorcode and not hasattr(error, "library"):
        return os.strerror(error.errno).lower()
    return error.strerror or str(error)


def reject_passphrase(key: str) -> Callable[[], str]:
    """Return a password callback that raises ValueError for `key`. Without it, OpenSSL would prompt on the terminal."""

    def reject() -> str:
        raise ValueError(f"{key} is encrypted; remove its passphrase with `openssl pkey -in KEY -out NEW_KEY`")

    return reject


def is_directory(path: Path) -> bool:
    """Return whether the path is a directory. Unlike `Path.is_dir`, raise OSError if it is missing or inaccessible."""
    return stat.S_ISDIR(path.stat().st_mode)


FileVersions = tuple[tuple[int, int, int] | None, ...]


def get_file_versions(paths: Iterable[Path | str | None]) -> FileVersions:
    """Return a value that changes when any of the files is written, replaced, created or deleted."""
    return tuple(_get_file_version(path) for path in paths)


def _get_file_version(path: Path | str | None) -> tuple[int, int, int] | None:
    if not path:
        return None
    try:
        info = Path(path).stat()
    except OSError:
        return None
    return info.st_mtime_ns, info.st_size, info.st_ino
