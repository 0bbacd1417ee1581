"""Load on a service while a test changes it: Locust in a container of its own, on the cluster's network.

    with load(web, users=10, requests=500) as run:
        web.update(image="shop:2")
    assert run.lost == 0, run.explain()

The body starts once the first answers are in; leaving it waits until every request has ended, then joins the
client's records with the service's log. A run that proves nothing (see `guards`) raises InvalidRun, one that loses
more than its budget allows (see `budget`) BudgetBroken.
"""

from __future__ import annotations

import secrets
from collections.abc import Callable
from pathlib import Path
from types import TracebackType
from typing import Unpack

from pytest_swarm.analysis.budget import Budget, breach_report
from pytest_swarm.analysis.phases import Operation
from pytest_swarm.cluster.confidential import secret_values
from pytest_swarm.cluster.service import Service
from pytest_swarm.cluster.service_spec import UpdatePolicy, update_policy
from pytest_swarm.cluster.swarm import Swarm
from pytest_swarm.load.generator import InvalidRun
from pytest_swarm.load.launcher import ContainerLauncher, Launcher, copy_generator, files_of, has_local_network
from pytest_swarm.load.node_targets import resolve_url
from pytest_swarm.load.settings import BadLoad, LoadOptions, LoadSettings, parse_settings
from pytest_swarm.load.validation import read_body
from pytest_swarm.measure.judge import JudgedLoad
from pytest_swarm.measure.service_target import LoadRunner
from pytest_swarm.observers.service_inspection import facts_of
from pytest_swarm.runtime.errors import SwarmError
from swarm_loadgen.masking import request_values

_RUN_ID_BYTES = 6

Location = tuple[str, int]
"""Where a test is: its file, and its line counted from 1."""


class BudgetBroken(SwarmError, AssertionError):
    """The run lost more than it may; the message names what was allowed, what was seen and the first losses."""


class LoadRun(JudgedLoad):
    """One load. Inside its `with` block it runs; afterwards `ledger` and all that reads it can be used."""

    policy: UpdatePolicy
    """How the service was to be updated when the load began."""

    def __init__(
        self,
        cluster: Swarm,
        service: Service,
        settings: LoadSettings,
        name: str,
        scenario: str,
        results: Path,
        *,
        through: Service | None = None,
        budget: Budget | None = None,
        location: Location = ("", 0),
        prepared: Launcher | None = None,
    ) -> None:
        super().__init__()
        self.location = location
        self.cluster = cluster
        self.service = service
        self.entrance = through or service
        self.settings = settings
        self.name = name
        # Unique, because the log of a service tells of all loads that it has had.
        self.run_id = f"{name}-{secrets.token_hex(_RUN_ID_BYTES)}"
        self.scenario = scenario
        self.results = results
        self.budget = budget or Budget()
        self._runner = LoadRunner(cluster, service, self.entrance, settings, name, self.run_id, results, prepared)

    def __enter__(self) -> LoadRun:
        # A failure shows the test's own line, not how it was found.
        __tracebackhide__ = True
        spec = self.service.inspect()["Spec"]
        self.policy = update_policy(spec)
        self._facts = facts_of(spec, self.cluster.engine, is_proxied=self.entrance is not self.service)
        self._runner.start()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        __tracebackhide__ = True
        known = self._runner.end(kind)
        if known is None:
            return
        self._judge(*known)
        if self.violations:
            raise InvalidRun(self.explain())
        if self.broken:
            raise BudgetBroken(breach_report(self.broken, self.explain()))

    @property
    def operations(self) -> list[Operation]:
        """What was done to the cluster during the load, faults that were in force already among it."""
        return self._runner.operations

    @property
    def lost(self) -> int:
        """How many requests were sent and not answered as they should be."""
        return self.ledger.lost

    @property
    def duplicates(self) -> int:
        """How many requests the service finished more than once; 0 says nothing where it keeps no log of them."""
        return self.ledger.duplicates

    @property
    def versions(self) -> set[str]:
        """The versions of the service that answered."""
        return self.ledger.versions

    @property
    def longest_gap(self) -> float:
        """The longest time in seconds without any answer."""
        return self.ledger.longest_gap

    def _tidy_up(self) -> None:
        self._runner.tidy_up()


class Load:
    """The `load` fixture: call it with a service to get a run."""

    def __init__(
        self,
        cluster: Swarm,
        scenario: str,
        new_results: Callable[[str], Path],
        budget: Budget | None = None,
        location: Location = ("", 0),
        *,
        prepares: bool = False,
    ) -> None:
        self._prepares = prepares
        self._location = location
        self._budget = budget
        self._cluster = cluster
        self._scenario = scenario
        self._new_results = new_results
        self.runs: list[LoadRun] = []
        self._prepared: ContainerLauncher | None = None

    def __enter__(self) -> Load:
        """With `prepares`, start what the first load needs already now: importing Locust takes seconds."""
        if self._prepares and has_local_network(self._cluster):
            name = self._next_name
            files = files_of(self._cluster, name)
            copy_generator(files)
            self._prepared = ContainerLauncher(self._cluster, name, files, self._new_results(name))
            self._prepared.prepare()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        try:
            self._tidy_up()
        finally:
            self._end_prepared()

    def _tidy_up(self) -> None:
        for run in self.runs:
            run._tidy_up()

    def _end_prepared(self) -> None:
        """End what was prepared, if no load has."""
        if self._prepared is not None:
            self._prepared.stop()

    @property
    def _next_name(self) -> str:
        return f"load{len(self.runs) + 1}"

    def __call__(self, service: Service, *, through: Service | None = None, **settings: Unpack[LoadOptions]) -> LoadRun:
        """Prepare a load on the service; see LoadSettings for the other arguments. Raises BadLoad for a bad one.

        `through`: the requests are sent to this service's port, which passes them on; the service's own log counts.
        """
        settled = parse_settings(settings)
        if settled.locustfile is not None and not settled.locustfile.is_file():
            raise BadLoad(f"there is no locustfile {settled.locustfile.absolute()}")
        settled = resolve_url(self._cluster, through or service, settled)
        body = None if settled.body is None else read_body(settled.body)
        sent = request_values(settled.headers, body, settled.path)
        self._cluster.confidential.update(sent, secret_values(settled.env.items()))
        if settled.locustfile is not None:
            # It is run as it would be anywhere else, from the start.
            self._end_prepared()
        # What is left of the last load would take its time from this one.
        self._tidy_up()
        name = self._next_name
        results = self._new_results(name)
        run = LoadRun(
            self._cluster,
            service,
            settled,
            name,
            self._scenario,
            results,
            through=through,
            budget=self._budget,
            location=self._location,
            prepared=None if self.runs or settled.locustfile is not None else self._prepared,
        )
        self.runs.append(run)
        return run
