"""Signals common web servers during a request, and reports whether the response was complete.

Run it as root on a Debian system with access to its mirror. It writes a line for each server and signal, such as `nginx
SIGQUIT True`. Usage:

python3 -m tests.cluster.proxies.stops stops.txt nginx=SIGQUIT nginx=SIGTERM
"""

from __future__ import annotations

import dataclasses
import os
import socket
import subprocess
import sys
import threading
import time
import urllib.request
from collections.abc import Callable
from http.client import HTTPException
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from signal import Signals

PACKAGES = ("nginx", "apache2-bin", "lighttpd", "haproxy", "php-fpm")
SIZE = 300_000
"""The size in bytes of a page that takes three seconds to download."""
FOLDER = Path("/srv")
SECONDS = 30.0


@dataclasses.dataclass(frozen=True)
class Sample:
    """A server. In its command, `%s` is the configuration file; in that file, SLOW is the port of `SlowPage`."""

    name: str
    command: str
    configuration: str
    is_complete: Callable[[int], bool]


class SlowPage(BaseHTTPRequestHandler):
    """The slow upstream of a proxy."""

    def do_GET(self) -> None:
        time.sleep(2)
        self.send_response(200)
        self.send_header("Content-Length", str(SIZE))
        self.end_headers()
        self.wfile.write(bytes(SIZE))


def reads_page(port: int) -> bool:
    """Request the slow page over HTTP; return whether the response is complete."""
    try:
        with urllib.request.urlopen(f"http://127.0.0.1:{port}/page", timeout=SECONDS) as response:
            return len(response.read()) == SIZE
    except (OSError, HTTPException):
        return False


def reads_script(port: int) -> bool:
    """Request a two-second script over FastCGI; return whether the response is complete."""

    def record(kind: int, content: bytes) -> bytes:
        return bytes((1, kind, 0, 1)) + len(content).to_bytes(2, "big") + b"\0\0" + content

    variables = {"SCRIPT_FILENAME": f"{FOLDER}/page.php", "REQUEST_METHOD": "GET"}
    encoded = b"".join(bytes((len(key), len(value))) + f"{key}{value}".encode() for key, value in variables.items())
    response = b""
    try:
        with socket.create_connection(("127.0.0.1", port), SECONDS) as connection:
            connection.sendall(record(1, b"\0\1" + bytes(6)) + record(4, encoded) + record(4, b"") + record(5, b""))
            while block := connection.recv(SIZE):
                response += block
    except OSError:
        return False
    return b"complete" in response


SAMPLES = (
    Sample(
        "nginx",
        "nginx -e stderr -c %s",
        "daemon off; events {} http { server { listen 127.0.0.1:PORT; root /srv; limit_rate 100k; } }",
        reads_page,
    ),
    Sample(
        "apache2",
        "apache2 -DFOREGROUND -f %s",
        "ServerName shop\nPidFile /srv/apache.pid\nErrorLog /dev/stderr\nUser www-data\nGroup www-data\n"
        + "".join(
            f"LoadModule {name}_module /usr/lib/apache2/modules/mod_{name}.so\n"
            for name in ("mpm_event", "authz_core", "env", "ratelimit")
        )
        + "Listen 127.0.0.1:PORT\nDocumentRoot /srv\nSetOutputFilter RATE_LIMIT\nSetEnv rate-limit 100\n",
        reads_page,
    ),
    Sample(
        "lighttpd",
        "lighttpd -D -f %s",
        'server.bind = "127.0.0.1"\nserver.port = PORT\nserver.document-root = "/srv"\n'
        "connection.kbytes-per-second = 100\n",
        reads_page,
    ),
    Sample(
        "haproxy",
        "haproxy -W -db -f %s",
        "defaults\n  mode http\n  timeout client 30s\n  timeout server 30s\n  timeout connect 5s\n"
        "listen shop\n  bind 127.0.0.1:PORT\n  server page 127.0.0.1:SLOW\n",
        reads_page,
    ),
    Sample(
        "php-fpm",
        "php-fpm -n -R -y %s",
        "[global]\ndaemonize = no\nerror_log = /dev/stderr\nprocess_control_timeout = 10s\n"
        "[www]\nuser = www-data\nlisten = 127.0.0.1:PORT\npm = static\npm.max_children = 2\n",
        reads_script,
    ),
)


def shuts_down_gracefully(sample: Sample, signal: Signals, slow: int) -> bool:
    """Whether the server completes an in-flight request when it receives the signal."""
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    configuration = FOLDER / "configuration"
    configuration.write_text(sample.configuration.replace("PORT", str(port)).replace("SLOW", str(slow)))
    server = subprocess.Popen((sample.command % configuration).split())
    try:
        wait_for(port)
        client_pid = os.fork()
        if not client_pid:
            os._exit(0 if sample.is_complete(port) else 1)
        time.sleep(1)
        server.send_signal(signal)
        return os.waitpid(client_pid, 0)[1] == 0
    finally:
        server.kill()
        server.wait()


def wait_for(port: int) -> None:
    deadline = time.monotonic() + SECONDS
    while True:
        try:
            socket.create_connection(("127.0.0.1", port)).close()
        except OSError:
            if time.monotonic() > deadline:
                raise
            time.sleep(0.05)
        else:
            return


def main(result: Path, cases: list[str]) -> None:
    options = {"check": True, "stdout": subprocess.DEVNULL, "env": {**os.environ, "DEBIAN_FRONTEND": "noninteractive"}}
    # Keep the packages' install scripts from starting the servers.
    Path("/usr/sbin/policy-rc.d").write_text("#!/bin/sh\nexit 101\n")
    Path("/usr/sbin/policy-rc.d").chmod(0o755)
    subprocess.run(["apt-get", "--quiet", "update"], **options)
    subprocess.run(["apt-get", "--quiet", "--yes", "--no-install-recommends", "install", *PACKAGES], **options)
    (program,) = Path("/usr/sbin").glob("php-fpm?*")
    Path("/usr/sbin/php-fpm").symlink_to(program)
    (FOLDER / "page").write_bytes(bytes(SIZE))
    (FOLDER / "page.php").write_text('<?php sleep(2); echo "complete";')
    with ThreadingHTTPServer(("127.0.0.1", 0), SlowPage) as pages:
        threading.Thread(target=pages.serve_forever, daemon=True).start()
        samples = {sample.name: sample for sample in SAMPLES}
        lines = []
        for name, _, signal in (each.partition("=") for each in cases):
            lines.append(
                f"{name} {signal} {shuts_down_gracefully(samples[name], Signals[signal], pages.server_port)}\n"
            )
        pages.shutdown()
    result.write_text("".join(lines))


if __name__ == "__main__":
    main(Path(sys.argv[1]), sys.argv[2:])
