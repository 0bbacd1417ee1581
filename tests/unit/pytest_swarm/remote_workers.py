"""Runs `swarm-rollout worker` on the loopback, also from another network namespace.

    unshare --net python -m tests.unit.pytest_swarm.remote_workers FOLDER REQUESTS RATE KEEP_ALIVE

runs the calibration with two local workers and such a remote one, and prints its counts as JSON.
"""

from __future__ import annotations

import contextlib
import json
import os
import subprocess
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path

from tests.support.until import wait_until
from tests.unit.pytest_swarm.ruler import measure

_WRONG_CLOCK = "import time\nreal = time.time\ntime.time = lambda: real() + 60\n"


@contextlib.contextmanager
def remote_worker(
    address: str, folder: Path, *options: str, prefix: Sequence[str] = ()
) -> Iterator[subprocess.Popen[str]]:
    """Run the command with a clock that is a minute ahead. `prefix` runs it elsewhere."""
    # The command replaces PYTHONPATH, so the clock is changed by the Python of a virtual environment of its own.
    python = _python_with_wrong_clock(folder / "remote-python")
    command = [*prefix, str(python), "-m", "pytest_swarm", "worker", address, *options]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as process:
        try:
            yield process
        finally:
            process.terminate()


def _python_with_wrong_clock(folder: Path) -> Path:
    subprocess.run([sys.executable, "-m", "venv", "--without-pip", str(folder)], check=True)
    (packages,) = folder.glob("lib/python*/site-packages")
    (packages / "wrong_clock.py").write_text(_WRONG_CLOCK)
    (packages / "test.pth").write_text("\n".join([*map(os.path.abspath, sys.path), "import wrong_clock\n"]))
    return folder / "bin/python"


@contextlib.contextmanager
def other_namespace() -> Iterator[list[str]]:
    """Yield a command prefix for a network namespace whose only route leads to this one's 127.0.0.1."""
    with subprocess.Popen(["unshare", "--net", "cat"], stdin=subprocess.PIPE) as holder:
        namespace = f"/proc/{holder.pid}/ns/net"
        wait_until(lambda: os.readlink(namespace) != os.readlink("/proc/self/ns/net"))
        inside = ["nsenter", f"--net={namespace}"]
        routes_loopback = "echo 1 > /proc/sys/net/ipv4/conf/all/route_localnet"
        here = f"""
            ip link set lo up; ip address del 127.0.0.1/8 dev lo; ip address add 127.0.0.1/32 dev lo; {routes_loopback}
            ip link add near type veth peer name far netns {holder.pid}
            ip link set near up; ip route add 127.0.1.2 dev near src 127.0.0.1
        """
        there = f"""
            {routes_loopback}; ip address add 127.0.1.2/32 scope global dev far
            ip link set far up; ip route add 127.0.0.1 dev far src 127.0.1.2
        """
        subprocess.run(["sh", "-ec", here], check=True)
        subprocess.run([*inside, "sh", "-ec", there], check=True)
        yield inside


def main() -> None:
    is_new = not subprocess.run(["ip", "-4", "address"], capture_output=True, check=True).stdout
    assert is_new, "this changes the network's settings: run it in a new network namespace"
    folder = Path(sys.argv[1])
    requests, rate, keep_alive = map(json.loads, sys.argv[2:])
    with other_namespace() as inside, remote_worker("127.0.0.1", folder, prefix=inside):
        ledger, sent_once = measure(folder, requests, rate, keep_alive=keep_alive, workers=2, remote_workers=1)
    ends = [entry.record.finished for entry in ledger.entries]
    counts = {name: count for name, count in ledger.counts.items() if count}
    json.dump({"counts": counts, "kinds": ledger.kinds, "once": sent_once, "span": max(ends) - min(ends)}, sys.stdout)


if __name__ == "__main__":
    main()
