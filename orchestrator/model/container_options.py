"""Docker's volume and security options, parsed from the JSON text that the state stores.

The options remain text in the Raft log, snapshots and assignments, because nodes of other versions use that format. All
other code reads the fields below.
"""

import json
from collections.abc import Mapping
from functools import lru_cache
from typing import Any

from msgspec import Struct

from orchestrator.model.errors import InvalidArgument
from orchestrator.model.labels import Labels

_CACHE_SIZE = 1024
"""Size of the parse caches. The scheduler repeatedly reads the same few texts."""


class VolumeOptions(Struct, frozen=True):
    """Docker's VolumeOptions: how the engine creates a volume that does not exist yet."""

    labels: Labels = ()
    driver: str = ""
    driver_options: Labels = ()
    no_copy: bool = False
    subpath: str = ""

    def to_json(self) -> str:
        """Serialize to Docker's JSON, omitting empty fields."""
        driver = _without_empty(Name=self.driver, Options=dict(self.driver_options))
        options = _without_empty(
            Labels=dict(self.labels), DriverConfig=driver, NoCopy=self.no_copy, Subpath=self.subpath
        )
        return json.dumps(options, sort_keys=True, separators=(",", ":"))


class SELinuxContext(Struct, frozen=True):
    """The SELinux labels of a container's processes."""

    disable: bool = False
    user: str = ""
    role: str = ""
    type: str = ""
    level: str = ""


class Privileges(Struct, frozen=True):
    """Docker's Privileges: the security options of a container."""

    selinux: SELinuxContext = SELinuxContext()
    seccomp_mode: str = ""
    seccomp_profile: str = ""
    """The base64-encoded profile; only for the mode "custom"."""
    app_armor_mode: str = ""
    no_new_privileges: bool = False
    has_credential_spec: bool = False
    """Whether a Windows credential spec is set."""


@lru_cache(_CACHE_SIZE)
def read_volume_options(text: str) -> VolumeOptions:
    """Parse volume options; "" yields the defaults. Raises `InvalidArgument`."""
    options = read_object(text, "mount options")
    driver = options.get("DriverConfig") or {}
    return VolumeOptions(
        labels=_labels(options.get("Labels")),
        driver=driver.get("Name") or "",
        driver_options=_labels(driver.get("Options")),
        no_copy=bool(options.get("NoCopy")),
        subpath=options.get("Subpath") or "",
    )


@lru_cache(_CACHE_SIZE)
def read_privileges(text: str) -> Privileges:
    """Parse security options; "" yields the defaults. Raises `InvalidArgument`."""
    options = read_object(text, "privileges")
    selinux, seccomp = options.get("SELinuxContext") or {}, options.get("Seccomp") or {}
    return Privileges(
        selinux=SELinuxContext(
            disable=bool(selinux.get("Disable")),
            user=selinux.get("User") or "",
            role=selinux.get("Role") or "",
            type=selinux.get("Type") or "",
            level=selinux.get("Level") or "",
        ),
        seccomp_mode=seccomp.get("Mode") or "",
        seccomp_profile=seccomp.get("Profile") or "",
        app_armor_mode=(options.get("AppArmor") or {}).get("Mode") or "",
        no_new_privileges=bool(options.get("NoNewPrivileges")),
        has_credential_spec=options.get("CredentialSpec") is not None,
    )


def read_object(text: str, what: str) -> dict[str, Any]:
    """Parse a JSON object; "" yields an empty one. Raises `InvalidArgument`, whose message names `what`."""
    if not text:
        return {}
    try:
        value = json.loads(text)
    except ValueError as error:
        raise InvalidArgument(f"invalid {what}: {error}") from error
    if not isinstance(value, dict):
        raise InvalidArgument(f"invalid {what}: not a JSON object")
    return value


def _labels(value: Mapping[str, str] | None) -> Labels:
    return tuple(sorted((value or {}).items()))


def _without_empty(**fields: object) -> dict[str, object]:
    return {name: value for name, value in fields.items() if value}
