"""The fixtures of the plugin. Everything heavy is imported only when a test asks for a cluster."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, TypeGuard, cast

import pytest

from pytest_swarm.host.engine_client import connect_host, meant_swarm
from pytest_swarm.plugin.errors import as_failure
from pytest_swarm.plugin.markers import LOAD_KEY, marked_budget
from pytest_swarm.runtime.signals import sigterm_as_interrupt
from pytest_swarm.session.session import Session, results_directory, session_of

if TYPE_CHECKING:
    import docker

    from pytest_swarm.cluster.swarm import Swarm
    from pytest_swarm.measure.load import Load
    from pytest_swarm.providers.existing import ExistingSwarm
    from pytest_swarm.providers.local import Cluster


@pytest.fixture(scope="session")
def swarm_images() -> Mapping[str, Path | str]:
    """Images for every node, as {"name:tag": source}. Override it to bring your own.

    A source is the Path of an archive (of `docker export` or `docker save`) or of a folder with a Dockerfile, or the
    name of an image that the local engine has.
    """
    return {}


@pytest.fixture(scope="session")
def swarm_host(request: pytest.FixtureRequest) -> Iterator[docker.DockerClient]:
    """A docker-py client of the engine that hosts the clusters; without one the test is skipped, or fails."""
    session = session_of(request.config)
    if session.options.is_existing:
        # A swarm that runs needs no engine here.
        yield cast("docker.DockerClient", None)
        return
    with as_failure(session), contextlib.closing(connect_host()) as client:
        if note := meant_swarm(client):
            session.progress(note)
        yield client


@pytest.fixture(scope="session")
def swarm_node_image(request: pytest.FixtureRequest, swarm_host: docker.DockerClient) -> str:
    """The tag of the image that every node runs, built where needed, on an engine that can carry it."""
    from pytest_swarm.cluster.preflight import usable_node_image
    from pytest_swarm.host.folders import cache_path
    from pytest_swarm.host.writable import write_problem

    session = session_of(request.config)
    if session.options.is_existing:
        return ""
    if problem := write_problem(cache_path()):
        raise pytest.fail.Exception(
            f"images cannot be kept in {cache_path()}: {problem}; set XDG_CACHE_HOME to a folder that can be written",
            pytrace=False,
        )
    report_dir = session.options.report_dir
    with as_failure(session):
        return usable_node_image(swarm_host, session.progress, [report_dir.resolve()] if report_dir is not None else [])


@pytest.fixture(scope="session")
def swarm_engine(request: pytest.FixtureRequest) -> str:
    """What orchestrates the cluster of this test: one of those that --swarm-engine names."""
    only = session_of(request.config).options.engines[0]
    return str(getattr(request, "param", only))


@pytest.fixture(scope="session")
def swarm(
    request: pytest.FixtureRequest,
    swarm_engine: str,
    swarm_host: docker.DockerClient,
    swarm_node_image: str,
    swarm_images: Mapping[str, Path | str],
) -> Iterator[Cluster | ExistingSwarm]:
    """A running swarm cluster (see --swarm-nodes); services deployed in a test are removed after it.

    With --swarm-context or --swarm-host it is a swarm that runs already: see `ExistingSwarm`.
    """
    session = session_of(request.config)
    if session.options.is_existing:
        from pytest_swarm.providers.existing import connect

        options = session.options
        with (
            as_failure(session),
            sigterm_as_interrupt(),
            connect(
                options.context or "",
                options.host or "",
                options.target or "",
                session.progress,
                allow_faults=options.allow_faults,
                with_registry_auth=options.with_registry_auth,
            ) as found,
        ):
            yield found
        return
    with (
        as_failure(session),
        _running(
            session, swarm_engine, swarm_host, swarm_node_image, swarm_images, reuse=session.options.reuse
        ) as cluster,
    ):
        yield cluster


@pytest.fixture(scope="module")
def fresh_swarm(
    request: pytest.FixtureRequest,
    swarm_engine: str,
    swarm_host: docker.DockerClient,
    swarm_node_image: str,
    swarm_images: Mapping[str, Path | str],
) -> Iterator[Cluster]:
    """A cluster of the module's own, like `swarm`: for tests that change or break the nodes themselves.

    A module whose tests ask for `swarm` gets it by a fixture of that name, of module scope, that returns this one.
    """
    session = session_of(request.config)
    if session.options.is_existing:
        raise pytest.skip.Exception("the test needs a cluster of its own, and a swarm that runs is tested")
    with (
        as_failure(session),
        _running(session, swarm_engine, swarm_host, swarm_node_image, swarm_images) as cluster,
    ):
        yield cluster


@contextlib.contextmanager
def _running(
    session: Session,
    engine: str,
    host: docker.DockerClient,
    node_image: str,
    images: Mapping[str, Path | str],
    *,
    reuse: str | None = None,
) -> Iterator[Cluster]:
    from pytest_swarm.images.services import find_images
    from pytest_swarm.providers.reuse import CannotReuse
    from pytest_swarm.session.clusters import session_cluster

    # Before anything is booted: a bad one is told at once.
    found = find_images(images, host, session.progress)
    running = session_cluster(session, engine, host, node_image, found, reuse=reuse)
    try:
        with sigterm_as_interrupt(), running as cluster:
            session.progress.clear()
            yield cluster
    except CannotReuse as error:
        raise pytest.fail.Exception(f"--swarm-reuse is {reuse!r}: {error}", pytrace=False) from None


@pytest.fixture
def load(request: pytest.FixtureRequest, swarm: Swarm) -> Iterator[Load]:
    """Drive load at a service: `with load(service, users=10, requests=500) as run:`."""
    from pytest_swarm.measure.load import Load
    from pytest_swarm.report.junit import properties_of

    session = session_of(request.config)
    root = session.options.report_dir
    directory = swarm.directory / "results" if root is None else root.resolve()
    test = request.node.nodeid
    budget = session.options.loss_budget
    marked = marked_budget(request.node)
    loader = Load(
        swarm,
        test,
        lambda name: results_directory(directory, test, name),
        budget if marked is None else marked.over(budget),
        _location(request.node),
        prepares=_is_own(swarm),
    )
    request.node.stash[LOAD_KEY] = loader
    with loader:
        yield loader
    session.runs.extend(loader.runs)
    # Not by record_property: under `-W error` its warning about JUnit's newer family fails the test.
    request.node.user_properties.extend(properties_of(loader.runs))


@pytest.fixture(autouse=True)
def _swarm_isolation(request: pytest.FixtureRequest) -> Iterator[None]:
    """Undo after a test what it did to the shared cluster; services of wider fixtures stay.

    After the last test only its faults are healed: the cluster is removed next, and one that is kept shows the rest.
    """
    if "swarm" not in request.fixturenames:
        yield
        return
    cluster: Cluster | ExistingSwarm = request.getfixturevalue("swarm")
    session = session_of(request.config)
    with as_failure(session):
        before = set(cluster.services)
        _make_whole(cluster)
        yield
        if session.another_test_follows:
            cluster.reset(keep=before)
        else:
            cluster.heal(wait=False)


def _make_whole(cluster: Swarm) -> None:
    """Let a daemon come back that has crashed in an earlier test: this one has no part in that."""
    from pytest_swarm.runtime.waiting import DeadlineExceeded

    # What does not come back is told by the test, which may do without it.
    if _is_own(cluster):
        with contextlib.suppress(DeadlineExceeded):
            cluster.wait_answering()


def _is_own(swarm: Swarm) -> TypeGuard[Cluster]:
    """Whether it is a cluster of the tests' own. A project may have a fixture `swarm` that gives something else."""
    from pytest_swarm.providers.local import Cluster

    return type(swarm) is Cluster


def _location(item: pytest.Item) -> tuple[str, int]:
    """Where a test is, as GitHub wants to be told: its file below the checkout, and its line."""
    line = item.location[1]
    root = os.environ.get("GITHUB_WORKSPACE") or os.getcwd()
    return os.path.relpath(item.path, root), 1 if line is None else line + 1
