"""Docker's JSON naming conventions, and structures that several objects share."""

import types
import typing
from functools import cache
from typing import Annotated, Any

from msgspec import Meta, Struct, field

_ACRONYMS = {
    "ca": "CA",
    "cas": "CAs",
    "cpus": "CPUs",
    "dns": "DNS",
    "gid": "GID",
    "id": "ID",
    "ipam": "IPAM",
    "ips": "IPs",
    "os": "OS",
    "pid": "PID",
    "tls": "TLS",
    "tty": "TTY",
    "uid": "UID",
}


@cache
def docker_name(name: str) -> str:
    """Docker's spelling of a field: "nano_cpus" is "NanoCPUs"; "global_" (a keyword otherwise) is "Global"."""
    return "".join(_ACRONYMS.get(word, word.capitalize()) for word in name.rstrip("_").split("_"))


class WireObject(Struct, rename=docker_name, omit_defaults=True, kw_only=True):
    """Base of all structures: fields have Docker's names in JSON, and are omitted if they have their default."""


def docker_object(**fields: Any) -> dict[str, Any]:
    """Build a response object with fields as in `WireObject`. Empty values are omitted, except for empty objects."""
    return {docker_name(name): value for name, value in fields.items() if value or isinstance(value, dict)}


@cache
def without_none(kind: Any) -> Any:
    """The type without its None alternative."""
    parts = typing.get_args(kind) if typing.get_origin(kind) in (types.UnionType, typing.Union) else (kind,)
    return next(part for part in parts if part is not types.NoneType)


Int64 = Annotated[int, Meta(ge=-(2**63), le=2**63 - 1)]
"""Go's int64. Requests with larger numbers are rejected."""
UInt32 = Annotated[int, Meta(ge=0, le=2**32 - 1, title="uint32")]
UInt64 = Annotated[int, Meta(ge=0, le=2**63 - 1, title="uint64")]
"""Go's unsigned integers, with Go's names. A single negative value would make a list unreadable for Go clients."""
JSONObject = dict[str, Any]
StringMap = dict[str, str]


class Driver(WireObject):
    name: str = ""
    options: StringMap = field(default_factory=dict)


class Platform(WireObject):
    architecture: str = ""
    os: str = ""


class PortConfig(WireObject):
    name: str = ""
    protocol: str = ""
    target_port: UInt32 = 0
    published_port: UInt32 = 0
    publish_mode: str = ""


class NamedResource(WireObject):
    kind: str = ""
    value: str = ""


class DiscreteResource(WireObject):
    kind: str = ""
    value: Int64 = 0


class GenericResource(WireObject):
    named_resource_spec: NamedResource | None = None
    discrete_resource_spec: DiscreteResource | None = None


GenericResources = tuple[GenericResource, ...]


class Resources(WireObject):
    nano_cpus: Int64 = 0
    memory_bytes: Int64 = 0
    generic_resources: GenericResources = ()
