"""A keep-alive client that runs inside a node. Arguments: host, port, connection count, and a trigger file.

It completes one request on each connection and waits for the file, then sends a second request on all connections
concurrently. For each connection it prints, as JSON, the node that served the first request, the outcome of the second,
and its duration in seconds.
"""

import http.client
import json
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

TRIGGER_TIMEOUT_S = 60.0
RESPONSE_TIMEOUT_S = 90.0


def send_request(connection: http.client.HTTPConnection) -> str:
    """Send a request and return the name of the node that served it."""
    connection.request("GET", "/")
    response = connection.getresponse()
    response.read()
    return str(response.headers["X-Node"])


def timed_request(connection: http.client.HTTPConnection) -> tuple[str, float]:
    """Send another request and return its outcome and duration in seconds."""
    began = time.monotonic()
    try:
        send_request(connection)
    except (OSError, http.client.HTTPException) as error:
        return type(error).__name__, time.monotonic() - began
    return "ok", time.monotonic() - began


def main(host: str, port: int, count: int, trigger: Path) -> None:
    connections = [http.client.HTTPConnection(host, port, timeout=RESPONSE_TIMEOUT_S) for _ in range(count)]
    with ThreadPoolExecutor(count) as pool:
        names = list(pool.map(send_request, connections))
        trigger.with_suffix(".ready").touch()
        deadline = time.monotonic() + TRIGGER_TIMEOUT_S
        while not trigger.exists() and time.monotonic() < deadline:
            time.sleep(0.05)
        print(json.dumps([(name, *end) for name, end in zip(names, pool.map(timed_request, connections))]))  # noqa: B905, T201


if __name__ == "__main__":
    main(sys.argv[1], int(sys.argv[2]), int(sys.argv[3]), Path(sys.argv[4]))
