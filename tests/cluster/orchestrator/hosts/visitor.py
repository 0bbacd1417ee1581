"""Requests the URLs round-robin at a constant rate, without keep-alive, until stdin closes. Prints JSON results.

Usage: python3 visitor.py REQUESTS_PER_SECOND URL...

It runs on a machine outside the swarm.
"""

import http.client
import json
import os
import sys
import threading
import time
import urllib.request
from collections import Counter

TIMEOUT_S = 20.0


def send_request(url: str, errors: list[str]) -> None:
    """Send one request, and record its error if it fails."""
    try:
        with urllib.request.urlopen(url, timeout=TIMEOUT_S) as response:
            response.read()
    except (OSError, http.client.HTTPException) as error:
        errors.append(f"{url}: {error}")


def main() -> None:
    """Send requests until stdin closes."""
    stop = threading.Event()
    threading.Thread(target=lambda: (sys.stdin.read(), stop.set()), daemon=True).start()
    errors: list[str] = []
    rate, urls = float(sys.argv[1]), sys.argv[2:]
    requests = []
    os.write(sys.stdout.fileno(), b"started\n")
    started = time.monotonic()
    while not stop.is_set():
        requests.append(threading.Thread(target=send_request, args=(urls[len(requests) % len(urls)], errors)))
        requests[-1].start()
        time.sleep(max(0.0, started + len(requests) / rate - time.monotonic()))
    for request in requests:
        request.join()
    requested = [urls[number % len(urls)] for number in range(len(requests))]
    sys.stdout.write(json.dumps({"sent": Counter(requested), "errors": errors}))


if __name__ == "__main__":
    main()
