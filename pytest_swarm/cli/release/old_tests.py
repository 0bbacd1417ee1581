"""Finds the old version's tests in the export of `--from REF`."""

from __future__ import annotations

import dataclasses
from pathlib import Path

from pytest_swarm.checks.release.probes.replay.recording import Sources
from pytest_swarm.cluster.compose.translation import BadStack
from pytest_swarm.stack.git_ref import Checkout


def with_old_tests(sources: Sources, checkout: Checkout | None) -> Sources:
    """Let the old version's tests run in its counterpart of the current folder. Raises BadStack."""
    if checkout is None or (folder := checkout.path_of(Path.cwd() / "-").parent) == Path.cwd():
        return sources
    if sources.command and not folder.is_dir():
        raise BadStack(f"{checkout.base.name} lacks the current folder: run the command from one that it has")
    return dataclasses.replace(sources, old_folder=folder)
