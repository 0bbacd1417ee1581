"""Docker's options for volumes and security, read from the JSON text that the state keeps.

The options remain text in journals, snapshots and assignments, because nodes of other versions use that format. All
other code reads the fields below.
"""

import json
from collections.abc import Mapping
from functools import lru_cache
from typing import Any

from msgspec import Struct

from orchestrator.model.errors import InvalidArgument
from orchestrator.model.labels import Labels

_KEPT_TEXTS = 1024
"""How many texts stay parsed. The scheduler reads the same few again and again."""


class VolumeOptions(Struct, frozen=True):
    """Docker's VolumeOptions: how the engine makes a volume that does not exist yet."""

    labels: Labels = ()
    driver: str = ""
    driver_options: Labels = ()
    no_copy: bool = False
    subpath: str = ""

    def as_text(self) -> str:
        """Docker's JSON; what says nothing is left out."""
        driver = _given(Name=self.driver, Options=dict(self.driver_options))
        options = _given(Labels=dict(self.labels), DriverConfig=driver, NoCopy=self.no_copy, Subpath=self.subpath)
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
    """In base64; only for the mode "custom"."""
    app_armor_mode: str = ""
    no_new_privileges: bool = False
    has_credential_spec: bool = False
    """Whether it names Windows credentials."""


@lru_cache(_KEPT_TEXTS)
def read_volume_options(text: str) -> VolumeOptions:
    """The options of a volume; "" gives the defaults. Raises `InvalidArgument`."""
    options = read_object(text, "mount options")
    driver = options.get("DriverConfig") or {}
    return VolumeOptions(
        labels=_labels(options.get("Labels")),
        driver=driver.get("Name") or "",
        driver_options=_labels(driver.get("Options")),
        no_copy=bool(options.get("NoCopy")),
        subpath=options.get("Subpath") or "",
    )


@lru_cache(_KEPT_TEXTS)
def read_privileges(text: str) -> Privileges:
    """The security options; "" gives the defaults. Raises `InvalidArgument`."""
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
    """The JSON object in the text, an empty one for "". Raises `InvalidArgument`, which says `what` is wrong."""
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


def _given(**fields: object) -> dict[str, object]:
    return {name: value for name, value in fields.items() if value}
