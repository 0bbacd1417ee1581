"""What a deploy knows about a stack that the swarm's API does not show."""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Sequence
from pathlib import Path

from pytest_swarm.analysis.audits.release.changed_code import ChangedSource
from pytest_swarm.analysis.stack_files import StackFiles
from pytest_swarm.analysis.volumes import StackVolumes


@dataclasses.dataclass(frozen=True)
class Seeds:
    """The commands that filled a stack's stores, and how they ran."""

    commands: Sequence[Sequence[str]] = dataclasses.field(default=(), repr=False)
    service: str = ""
    replaces_entrypoint: bool = False


@dataclasses.dataclass
class StackFacts:
    """The defaults describe a stack that something else has deployed."""

    files: StackFiles | None = None
    """What the files of its latest version declare."""
    is_for_compose_up: bool = False
    """Whether its files have no setting that only a swarm reads."""
    declared_services: frozenset[str] = frozenset()
    """The services of its new version, which may not run yet."""
    own_services: frozenset[str] = frozenset()
    """The services that build or mount the project's code."""
    volumes: StackVolumes = dataclasses.field(default_factory=StackVolumes)
    seeds: Seeds = Seeds()
    old_tree: Callable[[Path], Path] | None = None
    """While the stack runs a git ref, a function that returns the counterpart of a path in its checkout."""
    changed_sources: Sequence[ChangedSource] = dataclasses.field(default=(), repr=False)
    """The code that the working tree has changed since that ref."""
    source_paths: Sequence[str] = dataclasses.field(default=(), repr=False)
    """All its files that a traceback may name."""
