"""The messages that the master and its workers add to Locust's, and their time limits. Pure.

worker                                      master
JOIN {token, versions}                      WELCOME {index, count, and for a remote worker its input}, or REFUSED
                                            START {origin}: when the schedule of an open load begins
BATCH {number, lines, until, stalls, sent}  TIME {sent, time}: the reply, which aligns the clocks
STREAM: the response is endless             FILES {name: text}: input files that have changed
END {summary, exit_code}                    FINISH: stop the users of a user's Locust file
"""

from __future__ import annotations

import dataclasses

from swarm_loadgen.config import Config, OpenLoad

JOIN = "swarm_join"
WELCOME = "swarm_welcome"
REFUSED = "swarm_refused"
START = "swarm_start"
BATCH = "swarm_batch"
TIME = "swarm_time"
STREAM = "swarm_stream"
FILES = "swarm_files"
FINISH = "swarm_finish"
END = "swarm_end"

BATCH_SECONDS = 0.1
"""Batches are also the heartbeat, so a worker sends empty ones, too."""
SILENCE_SECONDS = 15.0
"""After this long without a message, the other side counts as dead."""
JOIN_SECONDS = 45.0
"""Shorter than the plugin's wait for the first responses, so that the master can say who is missing."""

TRY_AGAIN = 75
"""The exit status of a remote worker for which the master had no place, as EX_TEMPFAIL."""
NO_MASTER = 255
"""Locust's exit status after five minutes without a master."""


def input_files(config: Config) -> dict[str, str]:
    """Return the paths of the files that the plugin changes during a run, by their names in FILES."""
    paths = {"targets": config.targets_file, "stop": config.stop_file}
    if isinstance(config.workload, OpenLoad) and config.workload.url_clients:
        paths["rate"] = config.workload.url_clients.rate_file
    return {name: path for name, path in paths.items() if path}


def with_input_in(config: Config, folder: str) -> Config:
    """Return the configuration for a machine that has its copies of the input files in `folder`."""
    workload = config.workload
    if isinstance(workload, OpenLoad) and workload.url_clients:
        url_clients = dataclasses.replace(workload.url_clients, rate_file=f"{folder}/rate")
        workload = dataclasses.replace(workload, url_clients=url_clients)
    stop_file = f"{folder}/stop" if config.stop_file else ""
    return dataclasses.replace(
        config, workload=workload, results=folder, targets_file=f"{folder}/targets", stop_file=stop_file
    )
