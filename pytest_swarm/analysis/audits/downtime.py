"""The restarts that left a service without a task, and whether the budget accepts their downtime. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Annotated

from msgspec import Meta, Struct

from pytest_swarm.analysis.audits.base import Audit
from pytest_swarm.analysis.metrics import downtime_key


class ServiceDowntime(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """One restart: the orchestrator stopped a service's last task before the next one ran."""

    service: Annotated[str, Meta(description="Its name in the Compose file, and in the budget.")]
    full_name: Annotated[str, Meta(description="Its name in the swarm.")]
    started: Annotated[float, Meta(description="The old task's exit, or the first loss if that is earlier.")]
    seconds: Annotated[float, Meta(description="Until the new task ran, or until the last loss if that is later.")]
    lost: Annotated[int, Meta(description="The requests that the diagnosis traces to this restart.")] = 0
    is_accepted: bool = False
    is_on_path: Annotated[bool, Meta(description="False if the requests are known not to pass the service.")] = True
    healthcheck_seconds: Annotated[
        float, Meta(description="How long the new task was listening, but waited for its next healthcheck.")
    ] = 0.0
    healthcheck_interval: Annotated[float, Meta(description="In seconds; 0 without such a wait.")] = 0.0


def longest_by_service(restarts: Iterable[ServiceDowntime]) -> dict[str, ServiceDowntime]:
    """Return the longest restart of each service, in the order of their names."""
    in_order = sorted(restarts, key=lambda restart: (restart.service, restart.seconds))
    return {restart.service: restart for restart in in_order}


class DowntimeAudit(Audit, frozen=True, kw_only=True):
    """The restarts that left a service without a task, and whether the budget accepts their downtime."""

    restarts: tuple[ServiceDowntime, ...] = ()
    limited: Annotated[tuple[str, ...], Meta(description="The services that the budget key `downtime` names.")] = ()

    @property
    def accepted(self) -> list[ServiceDowntime]:
        return [restart for restart in self.restarts if restart.is_accepted]

    @property
    def accepted_lost(self) -> int:
        return sum(restart.lost for restart in self.accepted)

    def metrics(self) -> Mapping[str, float]:
        longest = longest_by_service(self.restarts)
        return {downtime_key(name): longest[name].seconds if name in longest else 0.0 for name in self.limited}
