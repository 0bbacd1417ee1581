"""Runs Locust once for each line that it reads, in a copy of itself: to import Locust takes a second every time."""

from __future__ import annotations

import gc
import json
import os
import sys

from locust.main import main


def run(arguments: list[str], directory: str, environment: dict[str, str], output: str, is_prepared: bool) -> None:
    """Be `python -m locust` with these arguments, or the one that waits for them in a file."""
    with open(output, "wb") as file:
        os.dup2(file.fileno(), 1)
        os.dup2(file.fileno(), 2)
    os.chdir(directory)
    os.environ.clear()
    os.environ.update(environment)
    sys.path[:0] = [directory, *filter(None, environment.get("PYTHONPATH", "").split(os.pathsep))]
    sys.argv = ["locust", *arguments]
    if is_prepared:
        from swarm_loadgen import launch

        launch.main()
    else:
        main()


# Or each copy would look for garbage in what all have, and get pages of its own for that: half of what a run takes.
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
