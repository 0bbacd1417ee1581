"""Decides where a Locust task changes from one version to the other, and which of its requests count then. Pure."""

from __future__ import annotations

import dataclasses
from collections.abc import Iterable, Iterator, Mapping

from pytest_swarm.analysis.audits.release.observations import UNSERVED
from pytest_swarm.checks.release.probes.locust.control import ControlSweep, is_success
from swarm_loadgen.config import SAFE_METHODS
from swarm_loadgen.record import ClientRecord
from swarm_loadgen.sweep.messages import Step
from swarm_loadgen.user_file.accepted import route_of

_ASSET_TYPES = ("javascript", "css", "image/", "font", "wasm")


class Spans:
    """Learns from the sweeps of one Locust file. Assets have their own rule, so they neither span nor fail here."""

    def __init__(self) -> None:
        self._assets: set[str] = set()
        self.switches: dict[str, int] = {}
        """The tasks with several requests, each with the number of those that go to the first version."""

    def learn(self, steps: Iterable[Step]) -> None:
        for step in steps:
            self._assets.update(route_of(record) for record in step.records if _is_asset(record))
            if all(map(is_success, step.records)) and (position := self._switch_in(step)):
                self.switches.setdefault(step.task, position)

    def second_halves(
        self, steps: Iterable[Step], switches: Mapping[str, int], control: ControlSweep
    ) -> Iterator[Step]:
        """Yield what each task has done on the second version, if everything before that has worked."""
        for step in steps:
            position = switches.get(step.task, len(step.records))
            before, after = step.records[:position], step.records[position:]
            assets = [record for record in after if route_of(record) in self._assets]
            faults = filter(None, map(control.fault_of, after))
            # The switch closes connections, which may cut a request that the task sends in parallel.
            is_cut = any(fault.what == UNSERVED for fault in faults)
            if after and not is_cut and not any(map(control.fault_of, (*before, *assets))):
                yield dataclasses.replace(step, records=after)

    def _switch_in(self, step: Step) -> int:
        """A write sends back what an earlier response contained, such as a form. Return 0 if nothing can span."""
        later = [index for index, record in enumerate(step.records) if index and route_of(record) not in self._assets]
        writes = [index for index in later if step.records[index].method not in SAFE_METHODS]
        return next(iter(writes or later), 0)


def _is_asset(record: ClientRecord) -> bool:
    media_type = record.shape.media_type if record.shape else ""
    return is_success(record) and any(word in media_type for word in _ASSET_TYPES)
