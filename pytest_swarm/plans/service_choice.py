"""Chooses the service of a stack that a history restarts. Pure."""

from __future__ import annotations

import dataclasses
from collections.abc import Collection

from pytest_swarm.runtime.values import BadArgument


class BadServiceChoice(BadArgument):
    """The marker of a search does not fit its stack."""


@dataclasses.dataclass(frozen=True)
class ServiceChoice:
    """The keywords `services` and `protect` of the marker. Names are those of the Compose file."""

    services: tuple[str, ...] = ()
    protect: tuple[str, ...] = ()

    def restarted(self, seed: int, names: Collection[str], long_running: Collection[str]) -> str:
        """Return the service whose turn it is, or "" if none may be restarted. Raises BadServiceChoice."""
        for keyword, given, known in (("services", self.services, long_running), ("protect", self.protect, names)):
            for name in given:
                if name not in known:
                    problem = "has no task that keeps running" if name in names else "is unknown"
                    raise BadServiceChoice(
                        f"the service {name!r} in {keyword}= of the marker disturbances {problem}: "
                        f"expected one of {', '.join(sorted(known))}"
                    )
        turns = sorted(set(self.services or long_running).difference(self.protect))
        return turns[seed % len(turns)] if turns else ""
