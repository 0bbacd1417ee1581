"""The `watch` fixture: measures a URL while a test deploys, without Docker or a cluster."""

from __future__ import annotations

import contextlib
import dataclasses
from collections.abc import Callable
from typing import Any, Unpack

from pytest_swarm.analysis.load_settings.keywords import SharedOptions
from pytest_swarm.analysis.load_settings.settings import BadLoad, LoadSettings
from pytest_swarm.checks.registry import checks_for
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
    """The keywords of `watch()`, whose docstring explains them."""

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
        """Prepare an open load on a URL. The load runs inside the `with` block, which makes the deploy.

        Args:
            url: The URL to request.
            **settings: The keywords below, and these of `load`: `method`, `headers`, `body`, `json`, `body_bytes`,
                `body_seconds`, `cookies`, `assets`, `connect_to`, `insecure`, `cacert`, `contains`, `until`,
                `status_only`, `read_back`, `read_back_contains`, `read_back_timeout`, `websocket`, `websocket_message`,
                `websocket_heartbeat`, `workers`, `remote_workers` and `master_address`.

        Keyword Args:
            rate: Requests per second, from 1 to 1,000 for each worker. By default, the URL's latency decides.
            after: How long requests continue after the block (default: 5 s).
            timeout: The default of both `connect_timeout` and `read_timeout` (default: 10 s).
            connect_timeout: How long a request may wait for its connection.
            read_timeout: How long a request may wait for its response.
            expect: The successful statuses, such as `(200, 404)` (default: `"200-399"`).

        Returns:
            A context manager with the members of a `LoadRun`. Leaving the block raises `BudgetBroken` if the run
                exceeded the test's loss budget, and `InvalidRun` if it is invalid, or if nothing shows that a deploy
                took place.

        Raises:
            BadLoad: The URL or a setting is invalid.

        Examples:
            ```python
            import subprocess

            import pytest


            @pytest.mark.loss_budget(lost="any")
            def test_the_login_page_returns_after_a_deploy(watch):
                with watch("http://127.0.0.1:8080/login", rate=50, contains="Log in", after="2s") as run:
                    subprocess.run(["./deploy.sh", "3"], check=True)
                assert run.longest_gap < 10, run.explain()
            ```
        """
        __tracebackhide__ = True
        try:
            options, workload = _parse(url, with_files_read(settings))
        except (BadLoad, ValueError) as error:
            raise BadLoad(*error.args) from None
        target = self._cleanup.enter_context(contextlib.closing(UrlTarget(options, self._console)))
        config = self._configure(f"watch{len(self.runs) + 1}")
        # An unproven run fails too: without a cluster, only the responses show that the test deployed anything.
        measurement = Measurement(target, workload, config, checks_for(workload))
        self.runs.append(Run(measurement, (Status.INVALID, Status.UNPROVEN)))
        return self.runs[-1]


def _parse(url: str, keywords: dict[str, Any]) -> tuple[WatchOptions, LoadSettings]:
    annotations = annotations_of(WatchKeywords)
    read_keywords("watch", keywords, dict.fromkeys(annotations, Any))
    own = {field.name: keywords.pop(field.name, None) for field in dataclasses.fields(WatchOptions)}
    given = {name: value for name, value in own.items() if value is not None}
    options = WatchOptions(**read_keywords("watch", given, annotations))
    return options, url_workload({"url": url, "expect": "200-399", **keywords}, options)
