"""Reads the node's free memory and a task's memory usage from the kernel."""

import asyncio
import os
from collections.abc import Iterator, Mapping
from pathlib import Path

from orchestrator.interfaces import Memory
from orchestrator.model.session import MemoryUse

_KIB = 1024
_PROCESS_EXITED = (FileNotFoundError, ProcessLookupError)
"""Errors from reading the `/proc` entries of a process that has exited."""


class NodeMemory(Memory):
    def __init__(self, proc: Path = Path("/proc")) -> None:
        self._proc = proc

    async def measure(self, process_ids: Mapping[str, int]) -> MemoryUse:
        return await asyncio.to_thread(self._measure, process_ids)

    def _measure(self, process_ids: Mapping[str, int]) -> MemoryUse:
        usage = ((task_id, self._tree_rss(process_id)) for task_id, process_id in sorted(process_ids.items()))
        free = _read_bytes_field(self._proc / "meminfo", "MemAvailable")
        return MemoryUse(free, tuple((task_id, memory) for task_id, memory in usage if memory))

    def _tree_rss(self, process_id: int) -> int:
        """The RSS of the process and its descendants. Shared pages count repeatedly, because overestimating is safer.

        The cgroup files are unsuitable: their location depends on the cgroup version and on the engine's settings.
        """
        return sum(
            _read_bytes_field(self._proc / str(each) / "status", "VmRSS") for each in self._process_tree(process_id)
        )

    def _process_tree(self, process_id: int) -> Iterator[int]:
        pending = [process_id]
        while pending:
            process_id = pending.pop()
            yield process_id
            for thread in _list_directory(self._proc / str(process_id) / "task"):
                children = _read_text(self._proc / str(process_id) / "task" / thread / "children")
                pending.extend(map(int, children.split()))


def _read_bytes_field(file: Path, name: str) -> int:
    """Bytes, from a line like "MemAvailable:   23179024 kB"; 0 if the line is missing, as for an exited process."""
    found = (line.split()[1] for line in _read_text(file).splitlines() if line.startswith(f"{name}:"))
    return int(next(found, 0)) * _KIB


def _list_directory(directory: Path) -> list[str]:
    try:
        return os.listdir(directory)
    except _PROCESS_EXITED:
        return []


def _read_text(file: Path) -> str:
    try:
        return file.read_text()
    except _PROCESS_EXITED:
        return ""
