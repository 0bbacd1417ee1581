"""A second stack with the old version and its own data, which shows whether a failure needs the release."""

from __future__ import annotations

import contextlib
import dataclasses
from collections.abc import Iterator

from pytest_swarm.release.skew.compose.deployment import ComposeConfig, deployed
from pytest_swarm.release.skew.compose.engine import Engine
from pytest_swarm.release.skew.core.backend import CopyFailed
from pytest_swarm.release.skew.core.stages import Stages
from pytest_swarm.runtime.errors import ExpectedError
from pytest_swarm.runtime.host.engine_client import engine_errors
from pytest_swarm.runtime.one_line import one_line
from pytest_swarm.runtime.progress import Progress


@contextlib.contextmanager
def fresh_stack(engine: Engine, config: ComposeConfig, progress: Progress) -> Iterator[Stages]:
    """Raises CopyFailed."""
    progress(step := "starting a fresh old version, to confirm a failure")
    config = dataclasses.replace(config, results=None)
    errors: tuple[type[Exception], ...] = (ExpectedError, *engine_errors())
    with contextlib.ExitStack() as resources:
        try:
            with progress.durations.of(step):
                # The first stack has printed the same steps and notes.
                stack = deployed(engine.for_another_stack(), config, Progress(None), lambda *_: None)
                backend = resources.enter_context(stack)
        except errors as error:
            raise CopyFailed(one_line(error)) from None
        yield Stages(backend)
