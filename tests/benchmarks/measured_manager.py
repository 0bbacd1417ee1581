"""A manager process that records its resource usage: `python -m tests.benchmarks.measured_manager`.

Takes the arguments of `tests.consistency.process_manager`, and runs the same manager.
"""

from __future__ import annotations

import asyncio
import json
import logging
import resource
import sys
import time
from pathlib import Path
from typing import Any

import uvloop
from aiohttp import web

from orchestrator.command_line import LineFormatter
from orchestrator.manager import dispatcher, listener
from tests.consistency.process_manager import name_of, serve

FILE_NAME = "costs.jsonl"
SAMPLE_PERIOD = 0.005
"""Seconds between clock samples. Any further delay of the event loop is a stall."""
LINE_PERIOD = 0.25
AGENT_TIMEOUT = 60.0


class SendCounter:
    """Counts the bytes and messages sent on WebSockets."""

    def __init__(self) -> None:
        self.bytes = 0
        self.messages = 0
        send = web.WebSocketResponse.send_bytes

        async def counted(socket: web.WebSocketResponse, data: bytes, *arguments: Any) -> None:
            self.bytes += len(data)
            self.messages += 1
            await send(socket, data, *arguments)

        web.WebSocketResponse.send_bytes = counted  # type: ignore[method-assign]


async def watch(path: Path, sent: SendCounter) -> None:
    """Append a line every `LINE_PERIOD`: totals since the start, and the longest stall since the last line.

    `stall` is wall-clock seconds, and `busy` is the CPU seconds of the loop's thread during that time.
    """
    with path.open("a") as file:
        while True:
            stall = busy = 0.0
            end = time.monotonic() + LINE_PERIOD
            while time.monotonic() < end:
                began, worked = time.monotonic(), time.thread_time()
                await asyncio.sleep(SAMPLE_PERIOD)
                stall = max(stall, time.monotonic() - began - SAMPLE_PERIOD)
                busy = max(busy, time.thread_time() - worked)
            line = {
                "at": time.monotonic(),
                "stall": stall,
                "busy": busy,
                "cpu": time.process_time(),
                "bytes": sent.bytes,
                "messages": sent.messages,
                "memory": resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * 1024,
            }
            file.write(json.dumps(line) + "\n")
            file.flush()


async def run(directory: Path, number: int) -> None:
    """Run the manager forever, with long timeouts because one process simulates all agents."""
    listener.HANDSHAKE_TIMEOUT_S = dispatcher.HELLO_TIMEOUT_S = AGENT_TIMEOUT
    await asyncio.gather(serve(directory, number), watch(directory / name_of(number) / FILE_NAME, SendCounter()))


def main() -> None:
    """Run the manager that the command line names."""
    handler = logging.StreamHandler(sys.stderr)
    handler.setFormatter(LineFormatter())
    logging.basicConfig(level=logging.INFO, handlers=[handler])
    logging.getLogger("aiohttp.access").setLevel(logging.WARNING)
    uvloop.run(run(Path(sys.argv[1]), int(sys.argv[2])))


if __name__ == "__main__":
    main()
