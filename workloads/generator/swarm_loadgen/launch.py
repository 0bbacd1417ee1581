"""The entry point: waits for the configuration file, reads it, and runs Locust.

    python3 -m swarm_loadgen.launch [--preload] /opt/load/config.json

Importing Locust takes seconds on a busy machine, so the plugin starts this process before the file exists. `--preload`
shortens that import with patches that a user's Locust file must not see.
"""

from __future__ import annotations

import gc
import importlib.metadata
import json
import os
import sys
import time
import types
from pathlib import Path

from swarm_loadgen import locustfiles
from swarm_loadgen.config import PROJECT_FILE, Config, UserLocustfile
from swarm_loadgen.distributed.local_workers import Invitation, fork_workers
from swarm_loadgen.locust_command import local_worker_arguments, locust_arguments

_WAIT_SECONDS = 3600.0
_HISTORY_SECONDS = 1
_POLL_SECONDS = 0.02
_OBJECTS_PER_COLLECTION = 10_000  # by default, a few dozen in-flight requests start a garbage collection
_UNUSED_MODULES = ("locust.web", "locust.clients")
"""The built-in loads need neither. The first imports Flask, and the second parses all CA certificates."""


class _UnusedModule(types.ModuleType):
    """Has a placeholder for each class that another module imports from it."""

    def __getattr__(self, name: str) -> type:
        if not name[0].isupper():
            raise AttributeError(name)
        return type(name, (), {})


def main() -> None:
    # The imports leave almost no garbage, and their objects would make each later collection a long pause.
    gc.disable()
    if "--preload" in sys.argv:
        _preload()
    from locust import main as locust

    from swarm_loadgen import dead_node, html_report, patches

    gc.freeze()
    gc.set_threshold(_OBJECTS_PER_COLLECTION)
    gc.enable()
    path = Path(sys.argv[-1])
    deadline = time.monotonic() + _WAIT_SECONDS
    while not path.exists():
        if time.monotonic() > deadline:
            sys.exit(f"{path} did not appear within {_WAIT_SECONDS:g} s")
        time.sleep(_POLL_SECONDS)
    config = Config.from_json(path.read_text(encoding="utf-8"))
    _enter_project(path.with_name(PROJECT_FILE))
    locustfiles.CONFIG = config
    locustfiles.USER_FILE = config.workload.path if isinstance(config.workload, UserLocustfile) else ""
    patches.require_names(has_user_file=bool(locustfiles.USER_FILE))
    # By default, Locust's charts have a point every 5 s, and may begin after the change. This is a documented setting.
    patches.HISTORY_INTERVAL.replace(lambda _: _HISTORY_SECONDS)
    html_report.correct_report(config)
    dead_node.watch(config.targets_file)
    if isinstance(config.workload, UserLocustfile) and config.workload.ports.is_isolated:
        _open_local_ports(config.workload, config.targets_file)
    sys.argv = ["locust", *_take_role(config)]
    locust.main()  # type: ignore[no-untyped-call]


def _enter_project(file: Path) -> None:
    if file.exists():
        directory, *search_path = json.loads(file.read_text(encoding="utf-8"))
        os.makedirs(directory, exist_ok=True)  # in a container, it may have none of the project's files
        os.chdir(directory)
        sys.path += search_path


def _preload() -> None:
    sys.modules.update({name: _UnusedModule(name) for name in _UNUSED_MODULES})
    # gevent looks for plugins for each module that it patches, and each lookup reads a file of every installed package.
    importlib.metadata.entry_points = importlib.metadata.entry_points().select
    import swarm_loadgen.run  # noqa: F401


def _open_local_ports(load: UserLocustfile, targets_file: str) -> None:
    # Imported late, because Locust must patch the standard library first.
    from swarm_loadgen.user_file.forwarder import fork_forwarder
    from swarm_loadgen.user_file.nodes import Nodes

    fork_forwarder({*load.ports.entrance, *load.ports.others}, Nodes(load, targets_file))


def _take_role(config: Config) -> list[str]:
    """Fork the local workers, if any. Return the arguments for Locust in each process."""
    # Imported late, because these modules import Locust.
    from swarm_loadgen.role import Role

    if config.workers is None:
        locustfiles.ROLE = Role()
        return locust_arguments(config)

    from swarm_loadgen.distributed.master import Master
    from swarm_loadgen.distributed.worker import Worker

    forked = fork_workers(config.workers.local)
    if isinstance(forked, Invitation):
        locustfiles.ROLE = Worker(forked.token)
        return local_worker_arguments(config, config.workers, forked.port)
    locustfiles.ROLE = Master(config, config.workers, forked)
    return locust_arguments(config)


if __name__ == "__main__":
    main()
