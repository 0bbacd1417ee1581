"""`--from REF`: the old version is a git ref, and the new one is the working tree."""

from __future__ import annotations

import contextlib
import dataclasses
from collections.abc import Iterator
from pathlib import Path

from pytest_swarm.cli.release.check_config import CheckConfig
from pytest_swarm.cli.release.stack_plans import preflight_of
from pytest_swarm.cli.reporting import Reporter
from pytest_swarm.cluster.compose.compose_files import find_file
from pytest_swarm.cluster.compose.selection import Selection
from pytest_swarm.cluster.compose.translation import BadStack
from pytest_swarm.runtime.host.engine_client import connect_host
from pytest_swarm.skew.replay.recording import Sources
from pytest_swarm.stack.git_ref import Checkout, built_versions, releasable
from pytest_swarm.stack.selected import selecting


@contextlib.contextmanager
def with_versions(config: CheckConfig, reporter: Reporter) -> Iterator[CheckConfig]:
    """Yield the configuration with the Compose files and the tests of both versions. Raises BadStack."""
    files = [find_file(path) for path in config.files]
    with selecting(config.selection, files, reporter.console.notes) as added:
        release = config.release
        if release.to:
            release = dataclasses.replace(release, to=(*release.to, *added))
        selected = dataclasses.replace(config, files=(*files, *added), release=release)
        with _with_ref(selected, reporter) as versioned:
            yield versioned


@contextlib.contextmanager
def _with_ref(config: CheckConfig, reporter: Reporter) -> Iterator[CheckConfig]:
    if not config.from_ref:
        yield config
        return
    progress = reporter.session.progress
    notes = reporter.console.notes
    with contextlib.closing(connect_host()) as host:
        # If there is anything to release, the deploy checks again, with the cluster's way to publish ports.
        preflight = dataclasses.replace(
            preflight_of(config, reporter, host, "ingress"), announce=lambda _: None, pulls=False
        )
        versions = built_versions(
            config.from_ref,
            config.files,
            config.release,
            host,
            None,
            progress,
            notes,
            before_builds=preflight.check_exports,
        )
        with preflight.completing_errors(config.files, Selection()), releasable(versions) as (checkout, old, release):
            reporter.names = release.names
            sources = config.sources and with_old_tests(config.sources, checkout)
            yield dataclasses.replace(config, files=tuple(old), release=release, sources=sources)


def with_old_tests(sources: Sources, checkout: Checkout | None) -> Sources:
    """Let the old version's tests run in its counterpart of the current folder. Raises BadStack."""
    if checkout is None or (folder := checkout.path_of(Path.cwd() / "-").parent) == Path.cwd():
        return sources
    if sources.command and not folder.is_dir():
        raise BadStack(f"{checkout.base.name} lacks the current folder: run the command from one that it has")
    return dataclasses.replace(sources, old_folder=folder)
