"""Builds Locust's command line. It is set only within the process, so it may contain the user's options."""

from __future__ import annotations

import math
from pathlib import Path

from swarm_loadgen import locustfiles
from swarm_loadgen.config import LOOPBACK, ClosedLoad, Config, OpenLoad, UserLocustfile, Workers

_FOLDER = Path(locustfiles.__file__).parent
_OPEN_LOAD = f"{_FOLDER}/open_load.py"
_CLOSED_LOAD = f"{_FOLDER}/closed_load.py"
_ATTACH = f"{_FOLDER}/attach.py"
_ALL_ADDRESSES = "0.0.0.0"
_STOP_MARGIN_SECONDS = 10


def locust_arguments(config: Config) -> list[str]:
    """Return the arguments of a load's only process, or of its master."""
    load = config.workload
    workers = config.workers
    # The user's arguments come first, because the last occurrence of an option wins.
    arguments = [*_user_arguments(config), "-f", ",".join(_files(config))]
    if isinstance(load, UserLocustfile):
        # Locust takes only whole seconds.
        arguments += ["--run-time", f"{math.ceil(config.deadline)}s"]
        # Only a backstop: `user_file/users.py` ends the users earlier.
        arguments += ["--stop-timeout", f"{math.ceil(2 * config.read_timeout) + _STOP_MARGIN_SECONDS}s"]
    if workers is not None:
        arguments += ["--master", "--master-bind-host", workers.host, "--master-bind-port", str(workers.port)]
        arguments += ["--expect-workers", str(workers.count)]
    # An open load has one scheduler in each process that sends.
    schedulers = workers.count if workers else 1
    users = schedulers if isinstance(load, OpenLoad) else load.users
    arguments += ["--headless", "--only-summary", "--exit-code-on-error", "0"]
    if users is not None:
        arguments += ["-u", str(users)]
    if not isinstance(load, UserLocustfile):
        arguments += ["-r", str(users)]
    return [*arguments, "--html", f"{config.results}/locust.html", "--csv", f"{config.results}/locust"]


def local_worker_arguments(config: Config, workers: Workers, port: int) -> list[str]:
    host = LOOPBACK if workers.host == _ALL_ADDRESSES else workers.host
    return [*_user_arguments(config), *_worker_arguments(_files(config), host, port)]


def remote_worker_arguments(host: str, port: int, user_file: str) -> list[str]:
    """Without a user's file, the worker loads both built-in loads, and the master starts the users of one."""
    files = _user_files(user_file) if user_file else [_OPEN_LOAD, _CLOSED_LOAD]
    return [*_worker_arguments([*files, _ATTACH], host, port), "--loglevel", "WARNING"]


def _worker_arguments(files: list[str], host: str, port: int) -> list[str]:
    connection = ["--worker", "--master-host", host, "--master-port", str(port)]
    return ["-f", ",".join(files), *connection, "--exit-code-on-error", "0"]


def _user_arguments(config: Config) -> list[str]:
    return list(config.workload.arguments) if isinstance(config.workload, UserLocustfile) else []


def _files(config: Config) -> list[str]:
    load = config.workload
    if isinstance(load, OpenLoad):
        files = [_OPEN_LOAD]
    elif isinstance(load, ClosedLoad):
        files = [_CLOSED_LOAD]
    else:
        files = _user_files(load.path)
    return [*files, _ATTACH] if config.workers else files


def _user_files(path: str) -> list[str]:
    # Locust splits a path at commas, strips spaces, and requires the suffix .py.
    is_plain = "," not in path and path == path.strip() and path.endswith(".py")
    return [path if is_plain else f"{_FOLDER}/by_path.py", f"{_FOLDER}/recorder.py"]
