"""What `docker stack deploy` needs of a Compose file that follows a stack's own. Pure.

Compose merges any override. `docker stack deploy` demands one format version in all files, appends a healthcheck's
test to the earlier one, and never enables a disabled healthcheck.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Iterator, Mapping, Sequence

from pytest_swarm.analysis.causes.fixes import Fix

_FIRST_VERSIONS = {
    "deploy.endpoint_mode": "3.2",
    "deploy.update_config.order": "3.4",
    "healthcheck": "3.4",  # for its start_period
    "deploy.rollback_config": "3.7",
}
"""The format version that has introduced a key of a fix, with the keys below it."""


@dataclasses.dataclass(frozen=True)
class StackFiles:
    """What a stack's Compose files declare."""

    version: str = ""
    """Such as `3.8`; empty for the latest format."""
    healthchecks: Mapping[str, Sequence[str]] = dataclasses.field(default_factory=dict)
    """By service, which of the keys `disable` and `test` its healthcheck has."""

    def version_for(self, settings: Sequence[Fix]) -> str:
        """Return the format version of an override: the files' own, unless that lacks one of the settings."""
        if not self.version:
            return ""
        versions = [self.version]
        for key, first in _FIRST_VERSIONS.items():
            if any(setting.key.startswith(key) for setting in settings):
                versions.append(first)
        return max(versions, key=lambda version: int(version.removeprefix("3.")))

    def edits_for(self, settings: Sequence[Fix]) -> Iterator[str]:
        """Yield what the user must change in the files, so that `docker stack deploy` can merge the settings."""
        if (version := self.version_for(settings)) != self.version:
            yield f'raise `version` to "{version}"'
        for setting in settings:
            if setting.key == "healthcheck":
                for key in self.healthchecks.get(setting.service, ()):
                    yield f"remove `healthcheck.{key}` from {setting.service}"
