"""A PySyncObj node whose hash is the same in every process.

PySyncObj keeps its peers in sets, and sends messages in their order. Python salts string hashes per process. So with
the library's own class, one seed of the simulation would give a different order in every run.

PySyncObj pickles nodes into membership changes. The names of this module and its class are therefore part of the
journal's format and of the wire format, and must not change.
"""

import zlib

from pysyncobj.node import TCPNode


class StableNode(TCPNode):  # type: ignore[misc]  # the library has no types
    """A peer, compared and hashed by its "address:port"."""

    def __init__(self, address: str) -> None:
        super().__init__(address)
        self._hash = zlib.crc32(address.encode())

    def __hash__(self) -> int:
        return self._hash

    def __eq__(self, other: object) -> bool:
        return isinstance(other, TCPNode) and bool(self.id == other.id)
