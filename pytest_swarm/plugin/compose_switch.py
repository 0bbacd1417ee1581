"""The fixture `compose_switch`: the marker `version_skew` on a plain Docker Engine."""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

import pytest

from pytest_swarm.analysis.load_settings.settings import parse_settings
from pytest_swarm.cluster.compose.selection import Selection
from pytest_swarm.cluster.compose.translation import BadStack
from pytest_swarm.plugin.errors import as_failure
from pytest_swarm.release.skew.compose.deployment import ComposeConfig, deployed
from pytest_swarm.release.skew.compose.engine import connected
from pytest_swarm.release.skew.compose.obstacles import StackRequest, chosen_stack, vet_ref
from pytest_swarm.release.skew.core.switch import Switch
from pytest_swarm.release.stack.changes import NothingToRelease
from pytest_swarm.release.stack.git_ref import versions_from
from pytest_swarm.release.stack.release_plan import ReleaseRequest, parse_command
from pytest_swarm.runtime.arguments import reads_arguments
from pytest_swarm.runtime.errors import is_expected
from pytest_swarm.runtime.progress import Progress
from pytest_swarm.session.session import Session

__tracebackhide__ = is_expected


@contextlib.contextmanager
def _skipping_if_unchanged(progress: Progress) -> Iterator[None]:
    try:
        yield
    except NothingToRelease as found:
        if found.doubt:
            raise
        progress.clear()
        raise pytest.skip.Exception(f"{found} ({found.subject})") from None


def _several(values: str | Path | Sequence[str | Path]) -> tuple[str, ...]:
    return tuple(map(str, [values] if isinstance(values, str | Path) else values))


@reads_arguments
class ComposeSwitch:
    """The `compose_switch` fixture: runs both versions of a Compose file for the tests marked `version_skew`."""

    def __init__(self, cleanup: contextlib.ExitStack, session: Session) -> None:
        self._cleanup = cleanup
        self._session = session
        self._switch: Switch | None = None

    def serve(
        self,
        files: str | Path | Sequence[str | Path] = (),
        *images: str,
        to: str | Path | Sequence[str | Path] = (),
        from_ref: str = "",
        migrate: str | Sequence[str] = (),
        seed: str | Sequence[str] = (),
        profiles: Sequence[str] = (),
        services: Sequence[str] = (),
        without: Sequence[str] = (),
        through: str = "",
        url: str | None = None,
        headers: Mapping[str, str] | None = None,
    ) -> str:
        """Start the old version, and return the base URL. The arguments are those of `swarm-rollout skew`."""
        progress, enter = self._session.progress, self._cleanup.enter_context
        named, new = ([Path(each) for each in _several(one)] for one in (files, to))
        selection = Selection(_several(profiles), _several(services), _several(without))
        with as_failure(self._session):
            if not (images or new or from_ref) or (new and from_ref):
                raise BadStack("serve() needs a new image, or either to= or from_ref=")
            workload = parse_settings({"headers": dict(headers or {}), **({"url": url} if url else {})})
            engine = enter(connected())
            release = ReleaseRequest(images, to=tuple(new), migrate=parse_command(migrate))
            seeds = [parse_command(each, "seed") for each in _several(seed) if each.strip()]
            request = StackRequest(named, release, selection, through, workload.destination)
            with _skipping_if_unchanged(progress), contextlib.ExitStack() as started:
                old: Sequence[Path]
                old, release = started.enter_context(chosen_stack(request, progress, self._notes))
                if from_ref:
                    vet = functools.partial(vet_ref, request.run_in, progress)
                    both = versions_from(
                        from_ref, old, release, engine.client, engine.environment, progress, progress, vet
                    )
                    _, old, release = started.enter_context(both)
                config = ComposeConfig(old, release, workload, through, seeds=seeds)
                backend = started.enter_context(deployed(engine, config, progress, self._notes))
                enter(started.pop_all())
            self._switch = enter(contextlib.closing(Switch(backend, tuple(workload.headers.items()))))
        progress.clear()
        return self._switch.base_url

    def _notes(self, *notes: str) -> None:
        for each in notes:
            self._session.progress(each)
