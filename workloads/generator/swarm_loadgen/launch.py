"""The entry point: waits for the configuration file, reads it, and runs Locust.

    python3 -m swarm_loadgen.launch [--preload] /opt/load/config.json

Importing Locust takes seconds on a busy machine, so the plugin starts this process before the file exists. `--preload`
shortens that import with patches that a user's Locust file must not see.
"""

from __future__ import annotations

import importlib.metadata
import math
import sys
import time
import types
from pathlib import Path

from swarm_loadgen import locustfiles
from swarm_loadgen.config import ClosedLoad, Config, OpenLoad

_WAIT_SECONDS = 3600.0
_POLL_SECONDS = 0.02


def main() -> None:
    if "--preload" in sys.argv:
        _preload()
    from locust import main as locust

    path = Path(sys.argv[-1])
    deadline = time.monotonic() + _WAIT_SECONDS
    while not path.exists():
        if time.monotonic() > deadline:
            sys.exit(f"{path} did not appear within {_WAIT_SECONDS:g} s")
        time.sleep(_POLL_SECONDS)
    locustfiles.CONFIG = Config.from_json(path.read_text(encoding="utf-8"))
    sys.argv = ["locust", *locust_arguments(locustfiles.CONFIG)]
    locust.main()  # type: ignore[no-untyped-call]


def _preload() -> None:
    # Locust's web UI, with Flask, is a quarter of the import, and the built-in loads never show it.
    sys.modules["locust.web"] = web = types.ModuleType("locust.web")
    web.WebUI = None  # type: ignore[attr-defined]
    # gevent looks for plugins for each module that it patches, and each lookup reads a file of every installed package.
    importlib.metadata.entry_points = importlib.metadata.entry_points().select
    import swarm_loadgen.run  # noqa: F401


def locust_arguments(config: Config) -> list[str]:
    """Return Locust's command line. It is set only within this process, so it may contain the user's options."""
    load, folder = config.workload, Path(locustfiles.__file__).parent
    if isinstance(load, OpenLoad):
        users, arguments = 1, ["-f", f"{folder}/open_load.py"]
    elif isinstance(load, ClosedLoad):
        users, arguments = load.users, ["-f", f"{folder}/closed_load.py"]
    else:
        # Locust splits a path at commas, strips spaces, and requires the suffix .py.
        is_plain = "," not in load.path and load.path == load.path.strip() and load.path.endswith(".py")
        file = load.path if is_plain else f"{folder}/by_path.py"
        # The user's arguments come first, because the last occurrence of an option wins.
        users, arguments = load.users, [*load.arguments, "-f", f"{file},{folder}/recorder.py", "--host", load.host]
        # Locust takes only whole seconds.
        arguments += ["--run-time", f"{math.ceil(config.deadline)}s"]
        arguments += ["--stop-timeout", f"{math.ceil(config.read_timeout)}s"]
    arguments += ["--headless", "--only-summary", "--exit-code-on-error", "0", "-u", str(users), "-r", str(users)]
    return [*arguments, "--html", f"{config.results}/locust.html", "--csv", f"{config.results}/locust"]


if __name__ == "__main__":
    main()
