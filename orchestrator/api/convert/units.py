"""Converts units and equivalent structures between Docker's JSON and the model."""

import time
import typing
from collections.abc import Callable, Mapping
from enum import StrEnum
from functools import cache, partial
from types import NoneType
from typing import Any, TypeVar

from msgspec import Struct
from msgspec.structs import FieldInfo, fields

from orchestrator.api.errors import BadRequest
from orchestrator.api.wire.common import JSONObject, StringMap, WireObject, docker_object, without_none
from orchestrator.model.cluster import Cluster
from orchestrator.model.labels import Labels
from orchestrator.model.node import Availability
from orchestrator.model.service import EndpointMode, FailureAction, PublishMode, RestartCondition, UpdateOrder
from orchestrator.model.task import Task
from orchestrator.state.history import EventObject

NANOSECONDS = 1_000_000_000
_MAX_INT64 = 2**63 - 1
_ERROR_MESSAGES: dict[type[StrEnum], str] = {
    Availability: 'invalid Availability: "{}"',
    EndpointMode: 'invalid resolution mode: "{}"',
    FailureAction: "unrecognized update failure action {}",
    PublishMode: 'invalid publish mode: "{}"',
    RestartCondition: 'invalid RestartCondition: "{}"',
    UpdateOrder: "unrecognized update order {}",
}
EnumT = TypeVar("EnumT", bound=StrEnum)
Source = TypeVar("Source")
Converted = TypeVar("Converted")
Target = TypeVar("Target", bound=Struct)


def convert_struct(source: Struct, kind: type[Target], **overrides: Any) -> Target:
    """Convert a wire struct to the corresponding model struct, or the reverse.

    Fields of the same name are copied and converted: seconds and nanoseconds, sorted pairs and maps, enums and strings.
    `overrides` overrides the fields that need more than that. Raises `BadRequest`.
    """
    for name, convert in _common_fields(type(source), kind):
        if name not in overrides:
            value = getattr(source, name)
            overrides[name] = value if convert is _unchanged else convert(value)
    return kind(**overrides)


@cache
def _common_fields(source: type[Struct], kind: type[Struct]) -> list[tuple[str, Callable[[Any], Any]]]:
    """The field names that both structs have, each with the function that converts the value in `source`."""
    source_types = {field.name: field.type for field in fields(source)}
    from_wire = issubclass(source, WireObject)
    return [
        (field.name, _conversion(source_types[field.name], field, from_wire))
        for field in fields(kind)
        if field.name in source_types
    ]


def _conversion(source_type: Any, field: FieldInfo, from_wire: bool) -> Callable[[Any], Any]:
    before, after = _unwrap_type(source_type), _unwrap_type(field.type)
    was_optional, is_optional = NoneType in typing.get_args(source_type), NoneType in typing.get_args(field.type)
    if _is_a(after, StrEnum) and not _is_a(before, StrEnum):
        return partial(parse_enum, after, default=field.default)
    if typing.get_origin(after) is tuple and _is_a(item := typing.get_args(after)[0], Struct):
        return lambda values: tuple(convert_struct(value, item) for value in values)
    convert = partial(convert_struct, kind=after) if _is_a(after, Struct) else _UNITS.get((before, after), _unchanged)
    if was_optional and not is_optional and after != Labels:
        # As in Go, an absent value is the zero value.
        return lambda value: convert(before() if value is None else value)
    if is_optional and not was_optional and from_wire:
        # In such a Docker field, the zero value means unset.
        return lambda value: convert(value) if value else None
    return partial(map_optional, convert) if is_optional and convert is not _unchanged else convert


def _unwrap_type(kind: Any) -> Any:
    """The type without None and without constraint annotations."""
    kind = without_none(kind)
    return kind.__origin__ if typing.get_origin(kind) is typing.Annotated else kind


def _is_a(kind: Any, base: type) -> bool:
    return isinstance(kind, type) and issubclass(kind, base)


def _unchanged(value: Any) -> Any:
    return value


def cluster_object(item: EventObject | Task | Cluster, **fields: Any) -> JSONObject:
    """The JSON of a cluster object: the common metadata, followed by `fields` as in `docker_object`."""
    return docker_object(
        id=item.id,
        version=docker_object(index=item.version),
        created_at=timestamp(item.created_at),
        updated_at=timestamp(item.updated_at),
        **fields,
    )


def map_optional(convert: Callable[[Source], Converted], value: Source | None) -> Converted | None:
    """Convert an optional value. None, which means unset, stays None."""
    return None if value is None else convert(value)


def seconds(nanoseconds: int) -> float:
    """A duration in seconds; exact to the nanosecond below 2**51 ns (26 days)."""
    return nanoseconds / NANOSECONDS


def nanoseconds(duration: float) -> int:
    """A duration in nanoseconds, clamped to Go's int64."""
    return max(-_MAX_INT64, min(round(duration * NANOSECONDS), _MAX_INT64))


def timestamp(at: float) -> str:
    """Seconds since the epoch as Go's RFC3339Nano in UTC: at most nine digits, no trailing zeros."""
    whole, fraction = divmod(nanoseconds(at), NANOSECONDS)
    text = time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(whole))
    digits = f"{fraction:09d}".rstrip("0")
    return f"{text}.{digits}Z" if digits else f"{text}Z"


def labels(pairs: Mapping[str, str] | None) -> Labels:
    """A JSON map as sorted pairs."""
    return tuple(sorted((pairs or {}).items()))


def parse_enum(kind: type[EnumT], text: str, default: EnumT) -> EnumT:
    """The enum member with that value; `default` for "". Raises `BadRequest` with Docker's message."""
    try:
        return kind(text) if text else default
    except ValueError as error:
        raise BadRequest(_ERROR_MESSAGES[kind].format(text)) from error


_UNITS: dict[tuple[Any, Any], Callable[[Any], Any]] = {
    (int, float): seconds,
    (float, int): nanoseconds,
    (StringMap, Labels): labels,
    (Labels, StringMap): dict,
}
"""Converters by (source type, target type)."""
