"""The only module that reads a clock."""

import time


def now() -> float:
    """Seconds since the epoch."""
    return time.time()


def monotonic() -> float:
    """Seconds since an arbitrary point. Unlike the wall clock, this never jumps."""
    return time.monotonic()
