"""Helpers that run commands, and call functions inside a local network namespace."""

import subprocess
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import TypeVar

from pyroute2.netns import setns

CALL_DEADLINE_S = 15.0

Result = TypeVar("Result")


def run(*command: str) -> str:
    """Standard output of a command that must succeed."""
    return subprocess.run(command, check=True, capture_output=True, text=True, timeout=CALL_DEADLINE_S).stdout


def ip(*arguments: str) -> str:
    """Standard output of `ip`."""
    return run("ip", *arguments)


def in_namespace(name: str, call: Callable[[], Result]) -> Result:
    """Run `call` in a thread inside the namespace and return its result."""
    with ThreadPoolExecutor(1, initializer=setns, initargs=(name,)) as executor:
        return executor.submit(call).result(CALL_DEADLINE_S)
