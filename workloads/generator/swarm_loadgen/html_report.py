"""Corrects what Locust's HTML report would show of a short load with its own client."""

from __future__ import annotations

import datetime
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any

from locust import events
from locust.env import Environment
from locust.user.inspectuser import get_ratio

from swarm_loadgen import patches
from swarm_loadgen.config import Config, UserLocustfile

HistoryPoint = Mapping[str, Any]


def correct_report(config: Config) -> None:
    """Call this before Locust starts."""

    def on_init(environment: Environment, **_: Any) -> None:
        def render(original: Callable[..., str], *arguments: Any, **keywords: Any) -> str:
            keywords["template_args"].update(_corrected(keywords["template_args"], environment, config))
            return original(*arguments, **keywords)

        patches.RENDER_REPORT.wrap(render)

    events.init.add_listener(on_init)  # type: ignore[no-untyped-call]


def _corrected(fields: Mapping[str, Any], environment: Environment, config: Config) -> dict[str, Any]:
    total = environment.stats.total
    corrected: dict[str, Any] = {
        "history": exact_rates(fields["history"], total.num_reqs_per_sec, total.num_fail_per_sec)
    }
    if fields["host"] == "None":
        corrected["host"] = Path(config.targets_file).read_text(encoding="utf-8").strip().replace(",", ", ")
    if not isinstance(config.workload, UserLocustfile):
        # The built-in users have ended by themselves, so Locust would give them a share of 0 %.
        users = {user.__name__: 1 for user in environment.user_classes}
        ratios = get_ratio(environment.user_classes, users, total=True)
        corrected["tasks"] = {"per_class": ratios, "total": ratios}
    return corrected


def exact_rates(
    history: Sequence[HistoryPoint], requests: Mapping[int, int], failures: Mapping[int, int]
) -> Sequence[HistoryPoint]:
    """Give each point the counts of the second before it, and omit the load's first and last second, which are partial.

    Locust's own rate is a delayed average of ten seconds. It begins at 0, which looks like an outage, and it hides one.
    """
    first = min(requests, default=0)
    last = max(requests, default=0)
    points = []
    for point in history:
        time = point["time"]
        second = int(datetime.datetime.fromisoformat(time).timestamp()) - 1
        if first < second < last:
            rates = {"current_rps": requests.get(second, 0), "current_fail_per_sec": failures.get(second, 0)}
            points.append({**point, **{name: [time, rate] for name, rate in rates.items()}})
    return points or history
