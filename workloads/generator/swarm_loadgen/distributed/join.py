"""The entry point of a remote worker, which serves one load. `swarm-rollout worker` runs it.

python3 -m swarm_loadgen.distributed.join HOST PORT FOLDER LOCUSTFILE

LOCUSTFILE is empty for a built-in load.
"""

from __future__ import annotations

import sys
from pathlib import Path

from locust import main as locust

from swarm_loadgen import locustfiles, patches
from swarm_loadgen.distributed.worker import RemoteWorker
from swarm_loadgen.locust_command import remote_worker_arguments


def main() -> None:
    host, port, folder, user_file = sys.argv[1:]
    patches.require_names(has_user_file=bool(user_file))
    locustfiles.USER_FILE = user_file
    locustfiles.ROLE = RemoteWorker(Path(folder), user_file)
    sys.argv = ["locust", *remote_worker_arguments(host, int(port), user_file)]
    locust.main()  # type: ignore[no-untyped-call]


if __name__ == "__main__":
    main()
