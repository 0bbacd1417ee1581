"""Runs Locust once for each line that it reads, in a fork: importing Locust takes a second every time."""

from __future__ import annotations

import gc
import json
import os
import sys

import locust.main  # noqa: F401


def run(arguments: list[str], directory: str, environment: dict[str, str], output: str) -> None:
    """Act as `python -m swarm_loadgen.launch` with these arguments."""
    with open(output, "wb") as file:
        os.dup2(file.fileno(), 1)
        os.dup2(file.fileno(), 2)
    os.chdir(directory)
    os.environ.clear()
    os.environ.update(environment)
    sys.path[:0] = [directory, *filter(None, environment.get("PYTHONPATH", "").split(os.pathsep))]
    sys.argv = ["locust", *arguments]
    from swarm_loadgen import launch

    launch.main()


# Otherwise garbage collection in each fork would copy the shared pages, which takes half of a run.
gc.collect()
gc.freeze()

for line in sys.stdin:
    child = os.fork()
    if child == 0:
        run(**json.loads(line))
        sys.exit()
    sys.stdout.write(f"{child}\n")
    sys.stdout.flush()
    status = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
    sys.stdout.write(f"{status}\n")
    sys.stdout.flush()
