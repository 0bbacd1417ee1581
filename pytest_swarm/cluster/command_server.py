"""Runs on a node: executes the command of each input line, and prints its exit status and its output."""

from __future__ import annotations

import json
import os
import subprocess
import sys

_NOT_FOUND = 127


def execute(command: list[str]) -> tuple[int, str]:
    try:
        ended = subprocess.run(
            command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, check=False
        )
    except OSError as error:
        return _NOT_FOUND, str(error)
    return ended.returncode, ended.stdout.decode(errors="replace")


def main() -> None:
    os.environ.pop("MODULES", None)
    for line in sys.stdin:
        sys.stdout.write(f"{json.dumps(execute(json.loads(line)['command']))}\n")
        sys.stdout.flush()
