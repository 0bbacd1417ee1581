"""Writes the table of this folder's README.md from the latest measurement of each proxy.

python -m tests.cluster.proxies.page
"""

from __future__ import annotations

import dataclasses
import json
import os
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from tests.benchmarks.markdown import replace_section, spread, table_of, with_failures
from tests.benchmarks.releases.machines import describe_machines
from tests.benchmarks.result_log import ENGINES
from tests.benchmarks.results import docker_of
from tests.benchmarks.watched import Row

PAGE = Path(__file__).with_name("README.md")
TITLE = "Behind a real proxy"
MEASURED = Path(os.environ.get("MEASURED", Path(__file__).with_name("measured")))
"""One file per proxy, so that each can be remeasured separately."""
PROXIES = ("traefik", "nginx", "haproxy", "caddy")
UPDATE = "docker service update --quiet --force --update-order {} web"
TWICE = "two updates, one right after the other"
"""Traefik only. The other proxies discover tasks every second, so they are current when the second update starts."""
WITH_VOLUME = "update, stop-first, with a volume"
"""Orchestrator only: it starts no task early if the service has a volume. Docker's swarm mode is unaffected."""
CHANGES = {
    "update, start-first": UPDATE.format("start-first"),
    "update, stop-first": UPDATE.format("stop-first"),
    WITH_VOLUME: UPDATE.format("stop-first"),
    TWICE: "\n".join([UPDATE.format("stop-first")] * 2),
    "scaling from 3 to 1, then back": "docker service scale web=1\ndocker service scale web=3",
}
"""The shell commands of each change."""

Measured = Mapping[str, Mapping[str, Mapping[str, Sequence[Row]]]]
"""By proxy, change and engine."""


def write_rows(directory: Path, proxy: str, change: str, engine: str, rows: Sequence[Row]) -> None:
    """Store a change's results, replacing its earlier ones."""
    directory.mkdir(parents=True, exist_ok=True)
    known = {key: dict(engines) for key, engines in read_rows(directory).get(proxy, {}).items()}
    known.setdefault(change, {})[engine] = rows
    text = json.dumps(known, default=dataclasses.asdict, indent=1)
    (directory / f"{proxy}.json").write_text(text + "\n", encoding="utf-8")


def read_rows(directory: Path) -> Measured:
    """Read all results, in table order."""
    found: dict[str, dict[str, dict[str, list[Row]]]] = {}
    for proxy in PROXIES:
        file = directory / f"{proxy}.json"
        known = json.loads(file.read_text(encoding="utf-8")) if file.exists() else {}
        found[proxy] = {
            change: {
                engine: [Row(**row) for row in known[change][engine]] for engine in ENGINES if engine in known[change]
            }
            for change in CHANGES
            if change in known
        }
    return found


def all_rows(measured: Measured) -> list[Row]:
    return [row for *_, rows in _cells(measured) for row in rows]


def section_of(measured: Measured) -> str:
    """Render the section, without its heading."""
    rows = all_rows(measured)
    dates = sorted({row.date for row in rows})
    return _SECTION.format(
        dates=" to ".join(dict.fromkeys([dates[0], dates[-1]])),
        machines=describe_machines([row.machine for row in rows]),
        docker=docker_of([vars(row) for row in rows]) or "Docker",
        table=changes_table(measured),
    )


def changes_table(measured: Measured) -> str:
    """One line per proxy, change and engine."""
    return table_of([_line(*cell) for cell in _cells(measured)])


def _cells(measured: Measured) -> Iterator[tuple[str, str, str, Sequence[Row]]]:
    for proxy, changes in measured.items():
        for change, engines in changes.items():
            for engine, rows in engines.items():
                yield proxy, change, engine, rows


def _line(proxy: str, change: str, engine: str, rows: Sequence[Row]) -> dict[str, str]:
    kinds: Counter[str] = Counter()
    for row in rows:
        kinds.update(row.kinds)
    return {
        "proxy": proxy,
        "change": change,
        "engine": engine,
        "lost": with_failures(f"{sum(row.lost for row in rows)} of {sum(row.sent for row in rows)}", kinds),
        "lossless runs": f"{sum(not row.lost for row in rows)} of {len(rows)}",
        "change s": spread([row.seconds for row in rows], "{:.0f}"),
        "downtime s": spread([row.gap for row in rows], "{:.2f}"),
    }


_SECTION = """\
Losses while a three-replica service changes behind common proxies, at 100 requests per second.
Measured {dates} with {docker} on {machines}
Command: `make bench-proxies`; `PROXY=nginx` selects one proxy.

- The client is [`swarm-rollout watch`](../../../docs/commands/watch.md).
- The service responds after 50 ms. On SIGTERM it exits immediately, dropping in-flight requests.
- Traefik uses its default settings; nginx, haproxy and Caddy use the configuration that the report suggests.
- Traefik notices an update up to 15 s late, the others within a second or two. `swarmd`
  [waits for that](../../../docs/swarmd/updates.md#behind-a-proxy), so its stop-first update takes longer.
- On Docker, nginx gets the tasks' addresses here.
  [With a virtual IP](../../benchmarks/mesh/README.md#behind-a-real-proxy), it loses requests.

{table}
"""


if __name__ == "__main__":
    page = PAGE.read_text(encoding="utf-8")
    PAGE.write_text(replace_section(page, TITLE, section_of(read_rows(MEASURED))), encoding="utf-8")
