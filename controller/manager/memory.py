"""Garbage collector and allocator settings for a process with large, long-lived caches."""

import ctypes
import gc
from typing import Final

GC_THRESHOLD: Final = 10_000
"""Net allocations between collections of the youngest generation. Python 3.11's default is 700."""

MMAP_THRESHOLD_BYTES: Final = 128 * 1024
_M_MMAP_THRESHOLD: Final = -3  # From glibc's malloc.h.


def tune_gc() -> None:
    """Run the garbage collector less often, and exclude all existing objects from future collections.

    A collection blocks the event loop while it scans. Reference counting still frees the excluded objects.
    """
    gc.set_threshold(GC_THRESHOLD)
    gc.collect(1)  # Cyclic garbage would never be freed once it is frozen.
    gc.freeze()


def pin_mmap_threshold() -> bool:
    """Make glibc always allocate large blocks with mmap. Return False if the C library has no such setting.

    By default glibc raises the threshold when it frees a large block. TLS buffers then fragment the heap.
    """
    try:
        mallopt = ctypes.CDLL(None).mallopt
    except (OSError, AttributeError):
        return False
    return bool(mallopt(_M_MMAP_THRESHOLD, MMAP_THRESHOLD_BYTES))
