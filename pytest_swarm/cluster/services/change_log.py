"""Records the changes that we make to a running service's image and update policy, to restore them later. Pure.

Settings are compared by meaning: a manager omits zeros and fills in defaults when it returns a specification.
"""

from __future__ import annotations

import dataclasses
import shlex
from collections.abc import Collection, Mapping
from typing import Any

from pytest_swarm.cluster.services.service_spec import Spec, pinned_image_of, update_policy, with_image

# Each setting is named after its option of `docker service update`.
IMAGE = "image"
_POLICY_KEYS = {"update-order": "Order", "update-parallelism": "Parallelism", "update-delay": "Delay"}
POLICY = tuple(_POLICY_KEYS)


@dataclasses.dataclass(frozen=True)
class Restoration:
    """A specification with the original settings."""

    spec: Spec
    conflicts: tuple[str, ...]
    """One message for each setting that another client has changed since; those settings are kept."""


class ChangeLog:
    """For each setting, the values that we sent and the specification that holds its original value."""

    def __init__(self) -> None:
        self._sent: dict[str, set[str]] = {}
        self._originals: dict[str, Spec] = {}

    def record(self, current: Spec, sent: Spec) -> None:
        """Record a change before it is sent: a request that is interrupted may still take effect."""
        old = _settings(current)
        for name, value in _settings(sent).items():
            if value == old[name]:
                continue
            values = self._sent.setdefault(name, set())
            if old[name] not in values:
                self._originals[name] = current
            values.add(value)

    def restore(self, current: Spec, names: Collection[str]) -> Restoration:
        """Restore the named settings to their original values, unless another client has changed them since."""
        spec = current
        conflicts = []
        for name, original in self._originals.items():
            value = _settings(current)[name]
            if name not in names or value == _settings(original)[name]:
                continue
            if value in self._sent[name]:
                spec = _with_setting(spec, name, original)
            else:
                conflicts.append(f"another client has set its {name} to {value}")
        return Restoration(spec, tuple(conflicts))

    def command(self, service: str, names: Collection[str]) -> str:
        """The command that restores the named settings by hand; empty if none was changed."""
        options = [f"--{name}={_settings(spec)[name]}" for name, spec in self._originals.items() if name in names]
        return shlex.join(["docker", "service", "update", *options, service]) if options else ""


def _settings(spec: Mapping[str, Any]) -> dict[str, str]:
    policy = update_policy(spec)
    values = (policy.order, str(policy.parallelism), f"{policy.delay_seconds:.15g}s")
    return {IMAGE: pinned_image_of(spec), **dict(zip(POLICY, values, strict=True))}


def _with_setting(spec: Spec, name: str, original: Spec) -> Spec:
    if name == IMAGE:
        return with_image(spec, pinned_image_of(original))
    key = _POLICY_KEYS[name]
    config = original.get("UpdateConfig")
    # A service without a policy is updated one task at a time.
    values = {"Parallelism": 1} if config is None else config
    merged = {setting: value for setting, value in (spec.get("UpdateConfig") or {}).items() if setting != key}
    result = {**spec, "UpdateConfig": {**merged, key: values[key]} if key in values else merged}
    if update_policy(result) != update_policy(original):
        return result
    # The policies are equivalent: use the original verbatim, without the defaults that the manager has added.
    del result["UpdateConfig"]
    return result if config is None else {**result, "UpdateConfig": config}
