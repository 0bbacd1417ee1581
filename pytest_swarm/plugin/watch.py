"""The `watch` fixture: measures a URL while a test deploys, without Docker or a cluster."""

from __future__ import annotations

import contextlib
import dataclasses
from collections.abc import Callable
from typing import Any, Unpack

from pytest_swarm.analysis.load_settings.keywords import SharedOptions
from pytest_swarm.analysis.load_settings.settings import BadLoad, LoadSettings
from pytest_swarm.load.keyword_files import with_files_read
from pytest_swarm.measure.measurement import Measurement
from pytest_swarm.measure.result import MeasureConfig, Status
from pytest_swarm.plugin.run import Run
from pytest_swarm.runtime.arguments import annotations_of, read_keywords, reads_arguments
from pytest_swarm.runtime.console import Console
from pytest_swarm.runtime.values import Duration
from pytest_swarm.watch.url_target import UrlTarget
from pytest_swarm.watch.url_workload import WatchOptions, url_workload


class WatchKeywords(SharedOptions, total=False):
    """The keywords of `watch(...)`."""

    after: Duration | None
    timeout: Duration | None


@reads_arguments
class Watch:
    """The `watch` fixture: call it with a URL to get a run."""

    def __init__(
        self, configure: Callable[[str], MeasureConfig], console: Console, cleanup: contextlib.ExitStack
    ) -> None:
        self._configure = configure
        self._console = console
        self._cleanup = cleanup
        self.runs: list[Run] = []

    def __call__(self, url: str, **settings: Unpack[WatchKeywords]) -> Run:
        """Prepare a load on the URL, whose run raises InvalidRun if it is invalid or unproven.

        It takes the request keywords of `load()`, and the options `after` and `timeout` of `swarm-rollout watch`.
        """
        __tracebackhide__ = True
        try:
            options, workload = _parse(url, with_files_read(settings))
        except (BadLoad, ValueError) as error:
            raise BadLoad(*error.args) from None
        target = self._cleanup.enter_context(contextlib.closing(UrlTarget(options, self._console)))
        config = self._configure(f"watch{len(self.runs) + 1}")
        # An unproven run fails too: without a cluster, only the responses show that the test deployed anything.
        self.runs.append(Run(Measurement(target, workload, config), (Status.INVALID, Status.UNPROVEN)))
        return self.runs[-1]


def _parse(url: str, keywords: dict[str, Any]) -> tuple[WatchOptions, LoadSettings]:
    annotations = annotations_of(WatchKeywords)
    read_keywords("watch", keywords, dict.fromkeys(annotations, Any))
    own = {field.name: keywords.pop(field.name, None) for field in dataclasses.fields(WatchOptions)}
    given = {name: value for name, value in own.items() if value is not None}
    options = WatchOptions(**read_keywords("watch", given, annotations))
    return options, url_workload({"url": url, "expect": "200-399", **keywords}, options)
