"""The node's memory report, read from `/proc`."""

import asyncio
import os
import subprocess
import sys
from pathlib import Path

import pytest

from orchestrator.executor.node_memory import NodeMemory

MIB = 1 << 20


@pytest.mark.integration
def test_task_memory_is_the_sum_of_its_process_tree() -> None:
    """The child process allocates 60 MiB."""
    child = "import sys; taken = b'x' * (60 << 20); print('ready', flush=True); sys.stdin.read()"
    parent = f"import subprocess, sys; subprocess.run([sys.executable, '-c', {child!r}])"
    with subprocess.Popen([sys.executable, "-c", parent], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        assert process.stdout is not None
        assert process.stdout.readline() == b"ready\n"
        use = asyncio.run(NodeMemory().measure({"t1": process.pid}))
        process.communicate()
    ((task_id, used),) = use.used_by_task
    assert task_id == "t1"
    assert 60 * MIB < used < 200 * MIB
    assert 0 < use.available < os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")


def test_exited_task_is_omitted(tmp_path: Path) -> None:
    (tmp_path / "meminfo").write_text("MemTotal: 4 kB\nMemAvailable:   2 kB\n")
    use = asyncio.run(NodeMemory(tmp_path).measure({"t1": 77}))
    assert (use.available, use.used_by_task) == (2048, ())
