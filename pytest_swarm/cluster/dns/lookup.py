"""Resolves one name as a container does. It runs on a node, in that container's network namespace."""

import json
import sys

from pytest_swarm.cluster.dns.probe import ask, nameserver


def main() -> None:
    request = json.loads(sys.stdin.readline())
    _, _, addresses = ask(nameserver(f"/proc/{request['pid']}/root"), 1, request["name"])
    sys.stdout.write(f"{json.dumps(addresses)}\n")
