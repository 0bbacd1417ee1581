"""The `watch` fixture: measures a URL while a test deploys, without Docker or a cluster."""

from __future__ import annotations

import contextlib
import dataclasses
from collections.abc import Callable
from typing import Any

from pytest_swarm.analysis.budget import parse_seconds
from pytest_swarm.load.settings import BadLoad, LoadOptions, LoadSettings
from pytest_swarm.load.validation import read_number, unexpected
from pytest_swarm.measure.measurement import Measurement
from pytest_swarm.measure.result import MeasureConfig, Status
from pytest_swarm.measure.url_target import UrlTarget
from pytest_swarm.measure.url_workload import WatchOptions, url_workload
from pytest_swarm.plugin.run import Run
from pytest_swarm.runtime.console import Console

_OPTIONS = [field.name for field in dataclasses.fields(WatchOptions)]
_ONLY_FOR_LOAD = (
    *("users", "requests", "duration", "deadline", "late_after", "minimum_rate", "failure_pause", "keep_alive"),
    *("url", "scheme", "port", "path", "targets", "first_source_port", "connect_timeout", "read_timeout"),
    *("locustfile", "env", "options", "tags", "exclude_tags"),
)
_KEYWORDS = [name for name in dict.fromkeys([*_OPTIONS, *LoadOptions.__annotations__]) if name not in _ONLY_FOR_LOAD]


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
        __tracebackhide__ = True
        try:
            options, workload = _parse(url, settings)
        except (BadLoad, ValueError) as error:
            raise BadLoad(*error.args) from None
        target = self._cleanup.enter_context(contextlib.closing(UrlTarget(options, self._console)))
        config = self._configure(f"watch{len(self.runs) + 1}")
        # An unproven run fails too: without a cluster, only the responses show that the test deployed anything.
        self.runs.append(Run(Measurement(target, workload, config), (Status.INVALID, Status.UNPROVEN)))
        return self.runs[-1]


def _parse(url: str, keywords: dict[str, Any]) -> tuple[WatchOptions, LoadSettings]:
    if unknown := next((name for name in keywords if name not in _KEYWORDS), None):
        raise BadLoad(f"watch has no setting {unknown!r}; it has {', '.join(_KEYWORDS)}")
    given = {name: value for name in _OPTIONS if (value := keywords.pop(name, None)) is not None}
    if "rate" in given:
        given["rate"] = read_number("rate", given["rate"], float)
    for name in {"after", "timeout"} & given.keys():
        try:
            given[name] = parse_seconds(given[name])
        except ValueError:
            raise unexpected(name, given[name], "seconds, or a duration such as '5s'") from None
    options = WatchOptions(**given)
    return options, url_workload({"url": url, "expect": "200-399", **keywords}, options)
