"""Converts container specs between Docker's JSON and the model."""

import base64
import binascii
import json
from typing import Any

import msgspec

from orchestrator.api.convert.units import convert_struct, map_optional
from orchestrator.api.errors import BadRequest
from orchestrator.api.wire import service as wire
from orchestrator.api.wire.common import JSONObject, docker_name
from orchestrator.model.container import ContainerSpec, FileReference, Mount

_MOUNT_OPTIONS: dict[str, Any] = {
    "bind": wire.BindOptions,
    "volume": wire.VolumeOptions,
    "tmpfs": wire.TmpfsOptions,
    "cluster": JSONObject,
}
"""Mount type -> the only options that it may have, in the field `<type>_options`."""
_PROPAGATIONS = ("", "private", "rprivate", "shared", "rshared", "slave", "rslave")
_SECCOMP_MODES = ("", "default", "unconfined", "custom")
_APP_ARMOR_MODES = ("", "default", "disabled")


def container_from_wire(container: wire.ContainerSpec) -> ContainerSpec:
    """Convert a container spec. Raises `BadRequest` for invalid values that the model cannot represent."""
    return convert_struct(
        container,
        ContainerSpec,
        privileges=_to_json(map_optional(_checked_privileges, container.privileges)),
        mounts=tuple(_mount_from_wire(mount) for mount in container.mounts),
        secrets=tuple(_secret_from_wire(secret) for secret in container.secrets),
        configs=tuple(_config_from_wire(config) for config in container.configs),
        isolation="" if container.isolation == "default" else container.isolation,
    )


def container_to_wire(container: ContainerSpec) -> wire.ContainerSpec:
    """Convert a container spec, omitting registry credentials."""
    return convert_struct(
        container,
        wire.ContainerSpec,
        privileges=_from_json(container.privileges, wire.Privileges),
        mounts=tuple(_mount_to_wire(mount) for mount in container.mounts),
        secrets=tuple(
            convert_struct(secret, wire.SecretReference, file=convert_struct(secret, wire.FileTarget))
            for secret in container.secrets
        ),
        configs=tuple(_config_to_wire(config) for config in container.configs),
        isolation=container.isolation or "default",
    )


def _to_json(value: Any) -> str:
    # Keys are sorted so that equal settings serialize identically, because task templates are compared as text.
    return "" if value is None else json.dumps(msgspec.to_builtins(value), sort_keys=True, separators=(",", ":"))


def _from_json(text: str, kind: Any) -> Any:
    return msgspec.convert(json.loads(text), kind) if text else None


def _checked_privileges(privileges: wire.Privileges) -> wire.Privileges:
    seccomp, app_armor = privileges.seccomp, privileges.app_armor
    if seccomp:
        if seccomp.mode not in _SECCOMP_MODES:
            raise BadRequest(f'invalid Seccomp mode: "{seccomp.mode}"')
        try:
            base64.b64decode(seccomp.profile, validate=True).decode()
        except (binascii.Error, UnicodeDecodeError) as error:
            raise BadRequest("invalid Seccomp profile: not base64-encoded text") from error
    if app_armor and app_armor.mode not in _APP_ARMOR_MODES:
        raise BadRequest(f'invalid AppArmor mode: "{app_armor.mode}"')
    return privileges


def _mount_from_wire(mount: wire.Mount) -> Mount:
    kind = mount.type or "bind"
    if kind not in (*_MOUNT_OPTIONS, "npipe"):
        raise BadRequest(f'invalid MountType: "{mount.type}"')
    if mount.bind_options and mount.bind_options.propagation not in _PROPAGATIONS:
        raise BadRequest(f'invalid MountPropagation: "{mount.bind_options.propagation}"')
    options = {each: getattr(mount, f"{each}_options") for each in _MOUNT_OPTIONS}
    own = options.pop(kind, None)
    for other, given in options.items():
        if given is not None:
            name = docker_name(f"{other}_options")
            raise BadRequest(f"invalid mount config for type {kind!r}: {name} must not be specified")
    return convert_struct(mount, Mount, type=kind, options=_to_json(own))


def _mount_to_wire(mount: Mount) -> wire.Mount:
    kind = _MOUNT_OPTIONS.get(mount.type)
    options = {f"{mount.type}_options": _from_json(mount.options, kind)} if kind else {}
    return convert_struct(mount, wire.Mount, **options)


def _secret_from_wire(secret: wire.SecretReference) -> FileReference:
    if secret.file is None:
        raise BadRequest("malformed secret reference, no target provided")
    return _mounted(secret, secret.file)


def _config_from_wire(config: wire.ConfigReference) -> FileReference:
    if config.runtime is not None and config.file is not None:
        raise BadRequest("invalid Config: cannot specify both File and Runtime")
    if config.runtime is not None:
        return FileReference(config.object_id, config.object_name, target="", runtime=True)
    if config.file is None:
        raise BadRequest("invalid Config: either File or Runtime should be set")
    return _mounted(config, config.file)


def _mounted(reference: wire.SecretReference | wire.ConfigReference, file: wire.FileTarget) -> FileReference:
    return convert_struct(file, FileReference, object_id=reference.object_id, object_name=reference.object_name)


def _config_to_wire(config: FileReference) -> wire.ConfigReference:
    file = None if config.runtime else convert_struct(config, wire.FileTarget)
    return convert_struct(config, wire.ConfigReference, file=file, runtime={} if config.runtime else None)
