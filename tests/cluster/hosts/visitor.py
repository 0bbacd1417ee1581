"""Asks URLs in turn, at a steady rate and over new connections, until its input ends. Prints what became of it as JSON.

    python3 visitor.py REQUESTS_A_SECOND URL...

It runs on a machine outside of the swarm.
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


def ask(url: str, errors: list[str]) -> None:
    """One request."""
    try:
        with urllib.request.urlopen(url, timeout=TIMEOUT_S) as answer:
            answer.read()
    except (OSError, http.client.HTTPException) as error:
        errors.append(f"{url}: {error}")


def main() -> None:
    """Ask until nobody wants to know any more."""
    over = threading.Event()
    threading.Thread(target=lambda: (sys.stdin.read(), over.set()), daemon=True).start()
    errors: list[str] = []
    rate, urls = float(sys.argv[1]), sys.argv[2:]
    requests = []
    os.write(sys.stdout.fileno(), b"started\n")
    started = time.monotonic()
    while not over.is_set():
        requests.append(threading.Thread(target=ask, args=(urls[len(requests) % len(urls)], errors)))
        requests[-1].start()
        time.sleep(max(0.0, started + len(requests) / rate - time.monotonic()))
    for request in requests:
        request.join()
    asked = [urls[number % len(urls)] for number in range(len(requests))]
    sys.stdout.write(json.dumps({"sent": Counter(asked), "errors": errors}))


if __name__ == "__main__":
    main()
