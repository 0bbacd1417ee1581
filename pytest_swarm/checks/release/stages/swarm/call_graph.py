"""Which services of a stack call which, as the kernel has seen it. Pure."""

from __future__ import annotations

import dataclasses
from collections.abc import Collection, Sequence
from typing import NamedTuple


class Call(NamedTuple):
    caller: str
    callee: str
    port: int
    is_direct: bool = False
    """Whether the caller connected to the address of a task, which a replacement changes."""


@dataclasses.dataclass(frozen=True)
class CallGraph:
    """The calls between services, without those to data stores."""

    calls: Sequence[Call] = ()
    stores: Collection[str] = ()
    copyable: Collection[str] = ()
    """The services that can run a second task: no store, and no other people's program with a writable volume."""
    stateless: Collection[str] = ()
    """Those of them that lose no data in a restart: the project's own programs without a writable volume."""

    def calls_to(self, callee: str) -> list[Call]:
        return [call for call in self.calls if call.callee == callee]

    def pairs_among(self, names: Collection[str]) -> list[tuple[str, str]]:
        """Return each caller and callee among these services once."""
        return sorted({(call.caller, call.callee) for call in self.calls if {call.caller, call.callee} <= set(names)})

    def reached_from(self, entrance: str) -> list[str]:
        """Return the entrance, and the copyable services that its requests may pass. Callers come first."""
        reached = [entrance]
        for name in reached:
            callees = {call.callee for call in self.calls if call.caller == name and call.callee in self.copyable}
            reached += sorted(callees.difference(reached))
        return reached

    def between(self, entrance: str, targets: Collection[str]) -> list[str]:
        """Return the services on the ways from the entrance to the targets, with both ends."""
        return [name for name in self.reached_from(entrance) if not set(targets).isdisjoint(self.reached_from(name))]
