"""The plugin's fixtures. They import Docker's libraries only when a test uses them."""

from __future__ import annotations

import contextlib
import dataclasses
import functools
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, TypeGuard, TypeVar, cast

import pytest

from pytest_swarm.plugin.errors import as_failure
from pytest_swarm.plugin.markers import (
    CONTROL,
    HAS_PASSED_KEY,
    LOADS_KEY,
    SHUTDOWN_KEY,
    VERSION_SKEW,
    budget_of,
    ended_runs,
    location_of,
    marked_budget,
)
from pytest_swarm.plugin.stash import session_of
from pytest_swarm.runtime.signals import sigterm_as_interrupt
from pytest_swarm.runtime.waiting import DeadlineExceeded

if TYPE_CHECKING:
    import docker

    from pytest_swarm.cluster.existing import ExistingSwarm
    from pytest_swarm.cluster.local import Cluster
    from pytest_swarm.cluster.services.service import Service
    from pytest_swarm.cluster.swarm import Swarm
    from pytest_swarm.measure.result import MeasureConfig
    from pytest_swarm.measure.service_load import ServiceLoad
    from pytest_swarm.measure.service_target import Sweeps
    from pytest_swarm.measure.stack_watch import SchemaWatch
    from pytest_swarm.plugin.compose_switch import ComposeSwitch
    from pytest_swarm.plugin.load import Load
    from pytest_swarm.plugin.version_skew import Record, VersionSwitch
    from pytest_swarm.plugin.watch import Watch

Measuring = TypeVar("Measuring", "Load", "Watch")
_NOT_RESET_KEY: pytest.StashKey[tuple[Swarm, set[Service]]] = pytest.StashKey()
"""The cluster that the last test has left as it was, and the services that were there before that test."""


@pytest.fixture(scope="session")
def swarm_images() -> Mapping[str, Path | str]:
    """The images for every node, as {"name:tag": source}. Override this fixture to add your own.

    A source is the name of an image in the local engine, or the Path of a folder with a Dockerfile, or of an archive
    from `docker export` or `docker save`.
    """
    return {}


@pytest.fixture(scope="session")
def swarm_host(request: pytest.FixtureRequest) -> Iterator[docker.DockerClient]:
    """A docker-py client of the engine that hosts the clusters. Without an engine, the test is skipped or fails."""
    from pytest_swarm.runtime.host.engine_client import connect_host, docker_host_warning

    session = session_of(request.config)
    if session.options.is_existing:
        # An existing swarm needs no local engine.
        yield cast("docker.DockerClient", None)
        return
    with as_failure(session), contextlib.closing(connect_host()) as client:
        if note := docker_host_warning(client):
            session.progress(note)
        yield client


@pytest.fixture(scope="session")
def swarm_sample_images(request: pytest.FixtureRequest, swarm_host: docker.DockerClient) -> Mapping[str, Path]:
    """The sample service, as docker-swarm-test:1 and :2, for `swarm_images`. It listens on port 8080."""
    from pytest_swarm.cluster.images.node import ensure_service_images

    session = session_of(request.config)
    with as_failure(session):
        return ensure_service_images(swarm_host, progress=session.progress)


@pytest.fixture(scope="session")
def swarm_node_image(request: pytest.FixtureRequest, swarm_host: docker.DockerClient) -> str:
    """The tag of the image that every node runs, which is built if necessary."""
    from pytest_swarm.cluster.lifecycle.preflight import usable_node_image
    from pytest_swarm.runtime.host.folders import cache_path
    from pytest_swarm.runtime.host.writable import write_problem

    session = session_of(request.config)
    if session.options.is_existing:
        return ""
    if problem := write_problem(cache_path()):
        message = f"images cannot be cached in {cache_path()}: {problem}; set XDG_CACHE_HOME to a writable folder"
        pytest.fail(message, pytrace=False)
    with as_failure(session):
        options = session.options
        return usable_node_image(
            swarm_host, session.progress, options.docker_version, options.engines, session.notes.append
        )


@pytest.fixture(scope="session")
def swarm_engine(request: pytest.FixtureRequest) -> str:
    """The orchestrator of this test's cluster: "orchestrator" (swarmd) or "docker"."""
    return str(getattr(request, "param", session_of(request.config).options.engines[0]))


@pytest.fixture(scope="session")
def swarm(
    request: pytest.FixtureRequest,
    swarm_engine: str,
    swarm_host: docker.DockerClient,
    swarm_node_image: str,
    swarm_images: Mapping[str, Path | str],
) -> Iterator[Cluster | ExistingSwarm]:
    """A running swarm cluster (see --swarm-nodes). What a test deploys and creates is removed after it.

    With --swarm-context or --swarm-host, this is an `ExistingSwarm`.
    """
    from pytest_swarm.session.clusters import existing_swarm

    session = session_of(request.config)
    if session.options.is_existing:
        with as_failure(session), sigterm_as_interrupt(), existing_swarm(session) as existing:
            yield existing
    else:
        yield from _boot(request, swarm_engine, swarm_host, swarm_node_image, swarm_images, session.options.reuse)


@pytest.fixture(scope="module")
def fresh_swarm(
    request: pytest.FixtureRequest,
    swarm_engine: str,
    swarm_host: docker.DockerClient,
    swarm_node_image: str,
    swarm_images: Mapping[str, Path | str],
) -> Iterator[Cluster]:
    """A separate cluster for one module, for tests that change or break the nodes themselves.

    To let `load` use it, define a module-scoped fixture `swarm` that returns it.
    """
    if session_of(request.config).options.is_existing:
        pytest.skip("the test needs a separate cluster, but an existing swarm is being tested")
    yield from _boot(request, swarm_engine, swarm_host, swarm_node_image, swarm_images, None)


def _boot(
    request: pytest.FixtureRequest,
    engine: str,
    host: docker.DockerClient,
    node_image: str,
    images: Mapping[str, Path | str],
    reuse: str | None,
) -> Iterator[Cluster]:
    from pytest_swarm.cluster.images.recent import RecentImages
    from pytest_swarm.cluster.images.services import find_images
    from pytest_swarm.cluster.lifecycle.reuse import CannotReuse
    from pytest_swarm.runtime.host.folders import cache_path
    from pytest_swarm.session.clusters import session_cluster

    session = session_of(request.config)
    with as_failure(session):
        # A bad image is reported before anything boots.
        found = find_images(images, host, session.progress)
        expected = RecentImages(cache_path(), Path.cwd()).find(host)
        booting = session_cluster(session, engine, host, node_image, found, reuse=reuse, expected=expected)
        try:
            with sigterm_as_interrupt(), booting as new:
                session.notes += filter(None, [new.engine.header_note()])
                session.progress.clear()
                if _is_local(new):
                    new.given_images.update(found)
                yield new
        except CannotReuse as error:
            raise pytest.fail.Exception(f"--swarm-reuse is {reuse!r}: {error}", pytrace=False) from None


@pytest.fixture
def load(request: pytest.FixtureRequest, swarm: Swarm, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Load]:
    """Measure a service during a change: `with load(service, users=10, requests=500) as run:`."""
    from pytest_swarm.measure.series import Series
    from pytest_swarm.plugin.load import Load

    session = session_of(request.config)
    # A verdict names files in this folder, so it must outlast the cluster.
    root = session.report_dir or tmp_path_factory.mktemp("swarm")
    configure = functools.partial(_configure, request, root, tests_shutdown=True)
    series = Series(swarm, configure, schemas=_stack_schemas, sweeps=_load_sweeps)
    with contextlib.closing(series):
        if _is_local(swarm):
            series.prepare()
        yield _recording(request, Load(series, fails_unproven=session.options.fail_unproven))


@pytest.fixture
def watch(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Watch]:
    """Measure any URL during any deploy, without Docker: `with watch("http://localhost:8080/") as run:`."""
    from pytest_swarm.plugin.watch import Watch
    from pytest_swarm.runtime.console import Console

    session = session_of(request.config)
    root = session.report_dir or tmp_path_factory.mktemp("swarm")
    with sigterm_as_interrupt(), contextlib.ExitStack() as cleanup:
        fixture = Watch(lambda name: _configure(request, root, name), Console(session.progress), cleanup)
        yield _recording(request, fixture)


@pytest.fixture
def record(load: Load) -> Iterator[Record]:
    """Record requests to the old version, to replay them during a release: `with record(release) as recording:`."""
    from pytest_swarm.plugin.version_skew import Record

    with contextlib.ExitStack() as cleanup:
        yield Record(load, cleanup)


@pytest.fixture(scope="session")
def version_switch(swarm: Swarm, request: pytest.FixtureRequest) -> Iterator[VersionSwitch]:
    """Provides the `base_url` for tests marked `version_skew`: `version_switch.serve(release)`."""
    from pytest_swarm.plugin.version_skew import VersionSwitch, require_evidence

    with contextlib.ExitStack() as cleanup:
        yield (switch := VersionSwitch(cleanup))
        require_evidence(switch._switch, request.session)


@pytest.fixture(scope="session")
def compose_switch(request: pytest.FixtureRequest) -> Iterator[ComposeSwitch]:
    """As `version_switch`, on any Docker Engine and without a cluster: `compose_switch.serve(file, image)`."""
    from pytest_swarm.plugin.compose_switch import ComposeSwitch
    from pytest_swarm.plugin.version_skew import require_evidence

    with sigterm_as_interrupt(), contextlib.ExitStack() as cleanup:
        yield (switch := ComposeSwitch(cleanup, session_of(request.config)))
        require_evidence(switch._switch, request.session)


@pytest.fixture(scope="session")
def version_combination(request: pytest.FixtureRequest) -> str:
    """The combination of versions that a test marked `version_skew` runs against, such as `new-writes`."""
    return str(getattr(request, "param", CONTROL))


@pytest.fixture(autouse=True)
def _swarm_version_routing(request: pytest.FixtureRequest) -> Iterator[None]:
    """Route the requests of a test that is marked `version_skew`."""
    if request.node.get_closest_marker(VERSION_SKEW) is None:
        yield
        return
    from pytest_swarm.plugin.version_skew import selected

    request.getfixturevalue("base_url")
    name = "compose_switch" if "compose_switch" in request.fixturenames else "version_switch"
    switch: ComposeSwitch | VersionSwitch = request.getfixturevalue(name)
    combination = request.node.callspec.params["version_combination"]
    with as_failure(session_of(request.config)), selected(switch._switch, combination, request.node):
        yield


def _configure(request: pytest.FixtureRequest, root: Path, name: str, *, tests_shutdown: bool = False) -> MeasureConfig:
    from pytest_swarm.analysis.budget import Budget
    from pytest_swarm.measure.measurement import results_directory
    from pytest_swarm.measure.result import MeasureConfig
    from pytest_swarm.stack.verdict.explainers import RELEASE_EXPLAINERS
    from pytest_swarm.watch.verdict import DeployExplainer

    item = request.node
    results = results_directory(root.resolve(), item.nodeid, name)
    explainers = (*RELEASE_EXPLAINERS, DeployExplainer())
    return MeasureConfig(
        item.nodeid,
        results,
        budget_of(item),
        name,
        location_of(item),
        tests_shutdown=tests_shutdown,
        explainers=explainers,
        stops_workers=not session_of(request.config).options.no_shutdown_check,
        marked_budget=marked_budget(item) or Budget(),
    )


def _stack_schemas(swarm: Swarm, namespace: str) -> SchemaWatch:
    from pytest_swarm.stack.database.schemas import StackSchemas

    return StackSchemas(swarm, namespace)


def _load_sweeps(load: ServiceLoad, schemas: SchemaWatch | None) -> Sweeps:
    from pytest_swarm.stack.sweeps.load_sweeps import LoadSweeps

    return LoadSweeps(load, schemas)


def _recording(request: pytest.FixtureRequest, fixture: Measuring) -> Measuring:
    """Return the fixture, whose runs are reported after the test."""
    request.node.stash.setdefault(LOADS_KEY, []).append(fixture)
    return fixture


@pytest.fixture(autouse=True)
def _swarm_isolation(request: pytest.FixtureRequest) -> Iterator[None]:
    """Restore the shared cluster after each test, and then add the test's results to the session."""
    try:
        yield from _isolate(request)
    finally:
        runs = ended_runs(request.node)
        if runs:
            from pytest_swarm.report.junit import properties_of

            # Not record_property: under `-W error`, its warning about the JUnit family fails the test.
            request.node.user_properties.extend(properties_of(run.result for run in runs))
        # Read the operations again: a fault that outlasted its run got its end time only when it was healed.
        results = (dataclasses.replace(run.result, operations=tuple(run.operations)) for run in runs)
        session_of(request.config).runs.extend(results)
        if request.node.stash.get(HAS_PASSED_KEY, False):
            session_of(request.config).passed_tests.add(request.node.nodeid)


def _isolate(request: pytest.FixtureRequest) -> Iterator[None]:
    """Remove what a test did to the shared cluster. Services of fixtures with a wider scope stay.

    After the last test, only the faults are healed, so that its services can be inspected in a kept cluster.
    """
    if "swarm" not in request.fixturenames:
        yield
        return
    from pytest_swarm.cluster.local import during_test
    from pytest_swarm.plugin.shutdown import ShutdownAfterTest

    cluster: Cluster | ExistingSwarm = request.getfixturevalue("swarm")
    session = session_of(request.config)
    with as_failure(session):
        _reset_after_earlier_attempt(request.node, cluster)
        before = set(cluster.services)
        if _is_local(cluster):
            cluster.accepted_downtime = frozenset(budget_of(request.node).downtimes)
            # Wait for daemons that crashed in an earlier test. Ignore a timeout: this test may not need them.
            with contextlib.suppress(DeadlineExceeded):
                cluster.wait_answering()
        item = request.node
        shutdown = ShutdownAfterTest(item, cluster, before, lambda: ended_runs(item), lambda: budget_of(item))
        item.stash[SHUTDOWN_KEY] = shutdown
        try:
            with during_test(cluster) if _is_local(cluster) else contextlib.nullcontext():
                yield
                shutdown.after_teardown()
        finally:
            with session.progress.durations.of("cleanup"):
                _restore(item, cluster, before)


def _restore(item: pytest.Item, cluster: Cluster | ExistingSwarm, lasting: set[Service]) -> None:
    if session_of(item.config).another_test_follows:
        cluster.reset(keep=lasting)
    else:
        item.stash[_NOT_RESET_KEY] = (cluster, lasting)
        cluster.heal(wait=False)


def _reset_after_earlier_attempt(item: pytest.Item, cluster: Cluster | ExistingSwarm) -> None:
    used, lasting = item.stash.get(_NOT_RESET_KEY, (None, ()))
    if used is cluster:
        cluster.reset(keep=lasting)


def _is_local(swarm: Swarm) -> TypeGuard[Cluster]:
    """A project may override the fixture `swarm` with something else."""
    from pytest_swarm.cluster.local import Cluster

    return type(swarm) is Cluster
