"""Runs the sample service as systemd runs a unit: `restart` stops it, waits for it to exit and starts it again.

    service_manager.py run PORT [--socket]
    service_manager.py restart

With --socket, the port is opened here and stays open, as in socket activation. Both work in the
current folder, which has the service's `server.py`. It needs only the standard library.
"""

from __future__ import annotations

import os
import signal
import socket
import subprocess
import sys
import time
from pathlib import Path

PID_FILE, COUNT_FILE = Path("manager.pid"), Path("starts")
STOP_SECONDS = 90.0
"""systemd's default stop timeout, after which it sends SIGKILL."""
_FIRST_FD = 3
"""Where systemd puts the sockets that it passes on."""
_ON_LOOPBACK = f"""
import os, socket, server
create = socket.create_server
def listen(address, **options):
    if os.environ.get("LISTEN_FDS"):
        return socket.socket(fileno={_FIRST_FD})
    return create(("127.0.0.1", address[1]), **options)
socket.create_server = listen
server.main()
"""


def run(port: int, *, has_socket: bool) -> None:
    """Run the service until SIGTERM; SIGHUP restarts it."""
    signals = {signal.SIGHUP, signal.SIGTERM}
    signal.pthread_sigmask(signal.SIG_BLOCK, signals)
    if has_socket:
        listener = socket.create_server(("127.0.0.1", port), backlog=1024)
        os.dup2(listener.fileno(), _FIRST_FD)
    starts = 0
    PID_FILE.write_text(str(os.getpid()))
    while True:
        starts += 1
        settings = {**os.environ, "PORT": str(port), "VERSION": str(starts)}
        service = subprocess.Popen(
            [sys.executable, "-ISBc", f"import sys; sys.path.insert(0, {os.getcwd()!r}){_ON_LOOPBACK}"],
            env={**settings, "LISTEN_FDS": "1"} if has_socket else settings,
            stdout=subprocess.DEVNULL,
            pass_fds=[_FIRST_FD] if has_socket else [],
            preexec_fn=lambda: signal.pthread_sigmask(signal.SIG_UNBLOCK, signals),
        )
        COUNT_FILE.write_text(str(starts))
        received = signal.sigwait(signals)
        service.terminate()
        try:
            service.wait(STOP_SECONDS)
        except subprocess.TimeoutExpired:
            service.kill()
            service.wait()
        if received == signal.SIGTERM:
            return


def restart() -> None:
    """Return when the new process has been started, as systemctl does."""
    before = COUNT_FILE.read_text()
    os.kill(int(PID_FILE.read_text()), signal.SIGHUP)
    deadline = time.monotonic() + STOP_SECONDS + 1
    while COUNT_FILE.read_text() == before:
        if time.monotonic() > deadline:
            sys.exit("the service was not started again")
        time.sleep(0.005)


if __name__ == "__main__":
    if sys.argv[1] == "run":
        run(int(sys.argv[2]), has_socket="--socket" in sys.argv)
    else:
        restart()
