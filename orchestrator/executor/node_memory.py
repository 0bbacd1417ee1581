"""Reads the node's free memory and a task's memory usage from the kernel."""

import asyncio
import os
from collections.abc import Iterator, Mapping
from pathlib import Path

from orchestrator.interfaces import Memory
from orchestrator.model.session import MemoryUse

_KIB = 1024
_ENDED = (FileNotFoundError, ProcessLookupError)
"""Of what is asked of a process that is gone."""


class NodeMemory(Memory):
    def __init__(self, proc: Path = Path("/proc")) -> None:
        self._proc = proc

    async def look(self, process_ids: Mapping[str, int]) -> MemoryUse:
        return await asyncio.to_thread(self._look, process_ids)

    def _look(self, process_ids: Mapping[str, int]) -> MemoryUse:
        taken = ((task_id, self._taken(process_id)) for task_id, process_id in sorted(process_ids.items()))
        free = _amount(self._proc / "meminfo", "MemAvailable")
        return MemoryUse(free, tuple((task_id, memory) for task_id, memory in taken if memory))

    def _taken(self, process_id: int) -> int:
        """By the process and its descendants. What these share counts several times: rather too much than too little.

        The files of cgroups would not do: their place depends on the version and on the engine's settings.
        """
        return sum(_amount(self._proc / str(each) / "status", "VmRSS") for each in self._family(process_id))

    def _family(self, process_id: int) -> Iterator[int]:
        waiting = [process_id]
        while waiting:
            process_id = waiting.pop()
            yield process_id
            for thread in _names_in(self._proc / str(process_id) / "task"):
                children = _text(self._proc / str(process_id) / "task" / thread / "children")
                waiting.extend(map(int, children.split()))


def _amount(file: Path, name: str) -> int:
    """Bytes, from a line like "MemAvailable:   23179024 kB"; 0 without such a line, as of a process that has ended."""
    found = (line.split()[1] for line in _text(file).splitlines() if line.startswith(f"{name}:"))
    return int(next(found, 0)) * _KIB


def _names_in(directory: Path) -> list[str]:
    try:
        return os.listdir(directory)
    except _ENDED:
        return []


def _text(file: Path) -> str:
    try:
        return file.read_text()
    except _ENDED:
        return ""
