"""Reads the frames in which the Docker Engine interleaves a program's standard output and its errors. Pure."""

from __future__ import annotations

import struct
from collections.abc import Callable, Iterator

HEADER = struct.Struct(">BxxxL")
"""The number of the stream, and the size of the data that follows."""
STDOUT = 1


def read_frames(read: Callable[[int], bytes]) -> Iterator[tuple[int, bytes]]:
    """Yield each frame's stream and data. `read` returns fewer bytes than it is asked for only at the end."""
    while len(header := read(HEADER.size)) == HEADER.size:
        stream, size = HEADER.unpack(header)
        yield stream, read(size)
