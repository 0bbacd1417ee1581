"""The `watch` fixture: measures a URL while a test deploys, without Docker or a cluster."""

from __future__ import annotations

import contextlib
import dataclasses
from collections.abc import Callable
from typing import Any

from pytest_swarm.measure.measurement import Measurement
from pytest_swarm.measure.result import MeasureConfig, Status
from pytest_swarm.measure.url_target import UrlTarget
from pytest_swarm.measure.url_workload import WatchOptions, url_workload
from pytest_swarm.plugin.run import Run
from pytest_swarm.runtime.console import Console

_OPTIONS = {field.name for field in dataclasses.fields(WatchOptions)}


class Watch:
    """The `watch` fixture: call it with a URL to get a run."""

    def __init__(
        self, configure: Callable[[str], MeasureConfig], console: Console, cleanup: contextlib.ExitStack
    ) -> None:
        self._configure = configure
        self._console = console
        self._cleanup = cleanup
        self.runs: list[Run] = []

    def __call__(self, url: str, **settings: Any) -> Run:
        """Prepare a load on the URL, with the request keywords of `load()` and the options of `swarm-rollout watch`.
        The run raises InvalidRun if it is invalid or unproven.
        """
        options = WatchOptions(**{name: settings.pop(name) for name in _OPTIONS & settings.keys()})
        workload = url_workload({"url": url, "expect": "200-399", **settings}, options)
        target = self._cleanup.enter_context(contextlib.closing(UrlTarget(options, self._console)))
        config = self._configure(f"watch{len(self.runs) + 1}")
        # An unproven run fails too: without a cluster, only the responses show that the test deployed anything.
        self.runs.append(Run(Measurement(target, workload, config), (Status.INVALID, Status.UNPROVEN)))
        return self.runs[-1]
