"""A postponed wait comes before anything that could reach the cluster."""

import subprocess
import threading

from pytest_swarm.runtime import postponed


def test_the_wait_precedes_a_new_thread() -> None:
    events = []
    thread = threading.Thread(target=events.append, args=["thread"])
    postponed.postpone(lambda: events.append("wait"))

    thread.start()
    thread.join()

    assert events == ["wait", "thread"]


def test_a_cancelled_wait_never_runs() -> None:
    events = []
    postponed.postpone(lambda: events.append("wait"))

    postponed.cancel()
    subprocess.run(["true"], check=True)

    assert events == []
