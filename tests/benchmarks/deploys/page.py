"""Writes tests/benchmarks/deploys/README.md from the latest measurement of each deploy method.

python -m tests.benchmarks.deploys.page
"""

from __future__ import annotations

import dataclasses
import json
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path

from tabulate import tabulate

from tests.benchmarks.markdown import spread
from tests.benchmarks.results import docker_of
from tests.benchmarks.watched import Row

FOLDER = Path(__file__).parent
PAGE = Path(__file__).with_name("README.md")
MEASURED = FOLDER / "measured"
"""One file per method, so that each can be remeasured separately."""
SWARM_COMMAND = "docker service update --quiet --image docker-swarm-test:2 web"


@dataclasses.dataclass(frozen=True)
class Way:
    """A deploy method, defined by its `folder`. Without a folder, it is a service update on a cluster."""

    title: str
    folder: str = ""
    pause: int = 0
    """Seconds that the old container keeps running after the proxy's reload."""

    @property
    def command(self) -> str:
        """The shell commands of the deploy."""
        if not self.folder:
            return SWARM_COMMAND
        lines = (FOLDER / "ways" / self.folder / "deploy.sh").read_text(encoding="utf-8").splitlines()
        return "\n".join([*lines[:-1], f"sleep {self.pause}", lines[-1]] if self.pause else lines)


WAYS = {
    "recreate": Way("`docker compose up` recreates the container", "recreate"),
    "scale": Way("compose scales up and down behind Traefik", "scale"),
    "nginx": Way("nginx reloads with the new container as upstream", "nginx"),
    "haproxy": Way("haproxy reloads with the new container as server", "haproxy"),
    "haproxy-pause": Way("haproxy reloads, and the old container stops 3 s later", "haproxy", pause=3),
    "caddy": Way("Caddy reloads with the new container as upstream", "caddy"),
    "restart": Way("a service manager restarts the process", "restart"),
    "socket": Way("a service manager restarts it with socket activation", "socket"),
    "docker": Way("Docker's swarm mode updates 3 replicas behind Traefik"),
    "orchestrator": Way("`swarmd` updates 3 replicas behind Traefik"),
}


def write_rows(directory: Path, way: str, rows: Sequence[Row]) -> None:
    """Store a method's results, replacing its earlier ones."""
    file = _file(directory, way)
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(json.dumps([dataclasses.asdict(row) for row in rows], indent=1) + "\n", encoding="utf-8")


def read_rows(directory: Path) -> dict[str, list[Row]]:
    """Read each method's results, in page order."""
    files = {way: _file(directory, way) for way in WAYS}
    return {way: [Row(**row) for row in json.loads(file.read_text())] for way, file in files.items() if file.exists()}


def page_of(measured: Mapping[str, Sequence[Row]]) -> str:
    """Render tests/benchmarks/deploys/README.md."""
    lines = [_line(WAYS[way], rows) for way, rows in measured.items()]
    dates = sorted({row.date for rows in measured.values() for row in rows})

    machines = dict.fromkeys(row.machine for rows in measured.values() for row in rows)
    return _PAGE.format(
        table=tabulate(lines, headers="keys", tablefmt="github", disable_numparse=True),
        dates=" to ".join(dict.fromkeys([dates[0], dates[-1]])),
        machines="; ".join(machines),
        host=_docker(rows for way, rows in measured.items() if WAYS[way].folder),
        nodes=_docker(rows for way, rows in measured.items() if not WAYS[way].folder),
    )


def _docker(methods: Iterable[Sequence[Row]]) -> str:
    return docker_of([vars(row) for rows in methods for row in rows]) or "Docker"


def _line(way: Way, rows: Sequence[Row]) -> dict[str, str]:
    kinds: Counter[str] = Counter()
    for row in rows:
        kinds.update(row.kinds)
    return {
        "deploy": _linked(way),
        "lost": spread([row.lost for row in rows], "{:g}"),
        "downtime s": spread([row.gap for row in rows], "{:.2f}"),
        "duration s": spread([row.seconds for row in rows], "{:.1f}"),
        "lossless runs": f"{sum(not row.lost for row in rows)} of {len(rows)}",
        "failures": ", ".join(f"{count} {kind}" for kind, count in kinds.most_common()),
    }


def _linked(way: Way) -> str:
    """Link a method's title to its script and configuration."""
    return f"[{way.title}](ways/{way.folder})" if way.folder else way.title


def _file(directory: Path, way: str) -> Path:
    return directory / f"{way}.json"


_PAGE = """\
# What a deploy loses

Single-machine deploy methods, measured with [`swarm-rollout watch`](../../../docs/commands/watch.md)
at 100 requests per second.
Measured {dates} on {machines}.
The machine ran {host}, and the nodes of the clusters {nodes}.
Command: `make bench-deploys`; `DEPLOY=nginx` selects one method.

Every method deploys the same service, which responds after 50 ms and shuts down gracefully on SIGTERM. Cells with three
values show min/median/max. Each link leads to the method's script.

{table}

Causes of the losses:

- Compose and the service manager stop the old version before they start the new one.
- Traefik notices a stopped container late: up to 2 s with the engine's events, and up to 15 s in swarm mode.
- haproxy reloads in the background and routes to the old container until it is done. Keep that container running for a
  few more seconds.

The service manager is a script that restarts a process as systemd does. With socket activation, it keeps the port open,
so connections queue.
"""


if __name__ == "__main__":
    PAGE.write_text(page_of(read_rows(MEASURED)), encoding="utf-8")
