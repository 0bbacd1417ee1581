"""Locust, imported ahead of time: it begins once its command line is there, as JSON in a file.

    python3 -m swarm_loadgen.launch /opt/load/command.json

Importing it takes seconds on a busy machine, and nobody has to wait for that while a cluster gets its images.
"""

from __future__ import annotations

import importlib.metadata
import json
import pathlib
import sys
import time
import types

# Locust's web page, with Flask and all it needs, is a quarter of the import, and no load of ours shows it.
sys.modules["locust.web"] = _web = types.ModuleType("locust.web")
_web.WebUI = None  # type: ignore[attr-defined]

# gevent looks for plugins at each module that it patches, and each time that reads a file of every installed package.
importlib.metadata.entry_points = importlib.metadata.entry_points().select

from locust import main as locust  # noqa: E402

# What every load of ours imports, and what Locust imports only when it needs it.
import swarm_loadgen.run  # noqa: E402, F401

LONGEST_WAIT_SECONDS = 3600.0
_POLL_SECONDS = 0.02


def main() -> None:
    """Wait for the file, then be Locust."""
    command = pathlib.Path(sys.argv[1])
    deadline = time.monotonic() + LONGEST_WAIT_SECONDS
    while not command.exists():
        if time.monotonic() > deadline:
            sys.exit(f"no {command} came within {LONGEST_WAIT_SECONDS:g} s")
        time.sleep(_POLL_SECONDS)
    sys.argv = ["locust", *json.loads(command.read_text(encoding="utf-8"))]
    locust.main()  # type: ignore[no-untyped-call]


if __name__ == "__main__":
    main()
