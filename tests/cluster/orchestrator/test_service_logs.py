"""`docker service logs -f` through the stock CLI shows all nodes' lines, including those of later tasks."""

from __future__ import annotations

import pytest

from pytest_swarm.cluster.local import Cluster
from pytest_swarm.runtime.waiting import Done, NotYet, wait_until
from tests.cluster.command_line import read

pytestmark = pytest.mark.cluster

PRINT_LINES = ["/bin/sh", "-c", 'n=0; while n=$((n+1)); do echo "line $n"; sleep 0.2; done']


def test_followed_log_includes_later_tasks(swarm: Cluster) -> None:
    web = swarm.deploy("docker-swarm-test:1", name="talker", replicas=1, publish={}, command=PRINT_LINES)
    node, output_file = swarm.nodes[-1 if swarm.managers == len(swarm.nodes) else 0], "/tmp/followed"
    shell = f"docker service logs --follow --tail 1 {web.name} >{output_file} 2>&1"
    node.container.exec_run(["sh", "-c", shell], detach=True)
    wait_until(lambda: _lines_of(node, output_file, {"1"}), what="the first task's lines", timeout=20.0)

    web.scale(3)

    wait_until(lambda: _lines_of(node, output_file, {"1", "2", "3"}), what="all tasks' lines", timeout=20.0)
    text = read(node, "cat", output_file)
    # Later tasks are shown from their first line; `--tail` applies only to existing output.
    assert [line for line in text.splitlines() if line.startswith(f"{web.name}.2.") and line.endswith("| line 1")]
    web.remove()
    wait_until(lambda: _has_ended(node), what="the follower to end with its service", timeout=20.0)


def _lines_of(node: object, path: str, slots: set[str]) -> Done[None] | NotYet:
    output = node.container.exec_run(["cat", path])[1].decode()  # type: ignore[attr-defined]
    seen = {line.split(".")[1] for line in output.splitlines() if "| line" in line}
    return Done(None) if slots <= seen else NotYet(f"lines of tasks {sorted(seen)}: {output[-200:]}")


def _has_ended(node: object) -> Done[None] | NotYet:
    output = node.container.top()["Processes"]  # type: ignore[attr-defined]
    return NotYet("it is still running") if any("service logs" in " ".join(line) for line in output) else Done(None)
