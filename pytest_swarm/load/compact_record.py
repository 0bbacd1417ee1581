"""A read-only `ClientRecord` that takes about 300 bytes, for runs of millions of requests. Pure.

Python spends 32 to 80 bytes on each number and string, and 8 on each field. So the fields are stored in three ways:
those that most analyses read are attributes, the others that differ for each request are packed into one byte string,
and the rest are in a tuple that similar requests share. A new field of `ClientRecord` joins the rest.
"""

from __future__ import annotations

import collections
import dataclasses
import functools
import operator
from collections.abc import Mapping
from typing import Any, cast

import msgspec

from swarm_loadgen.record import ClientRecord, Shape

_CACHE_SIZE = 4096


class _CompactRecord(msgspec.Struct, frozen=True, eq=False, gc=False):
    """Passes for the record that it was made from. `dataclasses.replace` and `copy` return ordinary records."""

    scheduled: float
    finished: float
    seconds: float
    lateness: float
    request_class: str
    body_bytes: int
    values: str | None
    shape: Shape | None
    packed: bytes
    shared: Any

    __dataclass_fields__ = ClientRecord.__dataclass_fields__
    end = ClientRecord.end

    @property  # type: ignore[misc]
    def __class__(self) -> type[ClientRecord]:  # type: ignore[override]
        """Read by `isinstance` and `dataclasses.replace`. A real subclass would be half as large again."""
        return ClientRecord

    def altered(self, *, request_class: str = "", **changes: Any) -> _CompactRecord:
        shared = _interned_tuple(*map(changes.get, _SHARED, self.shared))
        return msgspec.structs.replace(self, request_class=request_class or self.request_class, shared=shared)

    def to_json(self) -> Mapping[str, Any]:
        return self.__copy__().to_json()

    def __copy__(self) -> ClientRecord:
        return ClientRecord(*_get_all(self))

    def __reduce__(self) -> tuple[Any, ...]:
        return ClientRecord, _get_all(self)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, ClientRecord) and _get_all(self) == _get_all(other)

    def __repr__(self) -> str:
        return repr(self.__copy__())


_FIELDS = tuple(field.name for field in dataclasses.fields(ClientRecord))
_PACKED = (
    *("request_id", "started_monotonic", "finished_monotonic", "connected", "sent"),
    *("connection", "nth_on_connection", "connection_age", "local_port"),
)
_SHARED = tuple(name for name in _FIELDS if name not in (*_CompactRecord.__struct_fields__, *_PACKED))
_Shared: Any = collections.namedtuple("_Shared", _SHARED)  # type: ignore[misc]
_get_all, _get_packed, _get_shared = (operator.attrgetter(*names) for names in (_FIELDS, _PACKED, _SHARED))
_encode = msgspec.msgpack.Encoder().encode_into
_decode = msgspec.msgpack.Decoder().decode


def compact(source: ClientRecord) -> ClientRecord:
    """Return a compact copy of a record, or of anything else that has its fields."""
    # `encode` would return a byte string with unused capacity.
    _encode(_get_packed(source), packed := bytearray())
    record = _CompactRecord(
        source.scheduled,
        source.finished,
        source.finished_monotonic - source.started_monotonic,
        source.lateness,
        _interned(source.request_class),
        _interned(source.body_bytes),
        _interned(source.values),
        source.shape,
        bytes(packed),
        _interned_tuple(*_get_shared(source)),
    )
    return cast(ClientRecord, record)


@functools.lru_cache(maxsize=_CACHE_SIZE, typed=True)
def _interned(value: Any) -> Any:
    return value


@functools.lru_cache(maxsize=_CACHE_SIZE)
def _interned_tuple(*values: Any) -> Any:
    return _Shared(*map(_interned, values))


def _unpacking(index: int) -> property:
    return property(lambda record: _decode(record.packed)[index])


for _index, _name in enumerate(_PACKED):
    setattr(_CompactRecord, _name, _unpacking(_index))
for _name in _SHARED:
    setattr(_CompactRecord, _name, property(operator.attrgetter(f"shared.{_name}")))
