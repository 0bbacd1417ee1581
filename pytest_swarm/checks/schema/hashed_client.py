"""Runs a database's client on its node, and hashes the values that it prints. It uses only the standard library."""

from __future__ import annotations

import json
import os
import subprocess
import sys

from pytest_swarm.checks.schema.fingerprints import without_values


def main() -> None:
    """Run the client of the `PLAN`, and pass on its result without the values."""
    plan = json.loads(os.environ["PLAN"])
    environment = {"PATH": os.environ["PATH"], **plan["environment"]}
    done = subprocess.run(plan["command"], env=environment, stdin=subprocess.DEVNULL, capture_output=True, check=False)
    sys.stdout.write(without_values(done.stdout.decode(errors="replace"), plan["salt"]))
    sys.stderr.buffer.write(done.stderr)
    sys.exit(done.returncode)
