"""`--from REF`: the old version is a git ref, and the new one is the working tree."""

from __future__ import annotations

import contextlib
import dataclasses
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING

from pytest_swarm.cli.release.check_config import CheckConfig
from pytest_swarm.cli.reporting import Reporter
from pytest_swarm.cluster.compose.translation import BadStack
from pytest_swarm.release.stack.git_ref import versions_from
from pytest_swarm.runtime.host.engine_client import connect_host

if TYPE_CHECKING:
    import docker


@contextlib.contextmanager
def with_versions(
    config: CheckConfig,
    client: docker.DockerClient,
    environment: Mapping[str, str] | None,
    reporter: Reporter,
    vet: Callable[[Sequence[Path]], None] = lambda _: None,
) -> Iterator[CheckConfig]:
    """Yield the configuration with the Compose files and the tests of both versions. Raises BadStack."""
    if not config.from_ref:
        yield config
        return
    progress, notes = reporter.session.progress, reporter.console.notes
    versions = versions_from(config.from_ref, config.files, config.release, client, environment, progress, notes, vet)
    with versions as (checkout, old, release):
        reporter.names = release.names
        sources, folder = config.sources, checkout.path_of(Path.cwd() / "-").parent
        if sources is not None and folder != Path.cwd():
            if sources.command and not folder.is_dir():
                raise BadStack(f"{checkout.base.name} lacks the current folder: run the command from one that it has")
            sources = dataclasses.replace(sources, old_folder=folder)
        yield dataclasses.replace(config, files=tuple(old), release=release, sources=sources)


@contextlib.contextmanager
def with_local_versions(config: CheckConfig, reporter: Reporter) -> Iterator[CheckConfig]:
    """As `with_versions`, with builds on the engine that hosts the clusters."""
    with contextlib.ExitStack() as resources:
        if config.from_ref:
            host = resources.enter_context(contextlib.closing(connect_host()))
            config = resources.enter_context(with_versions(config, host, None, reporter))
        yield config
