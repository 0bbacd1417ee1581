"""Runs a database's client on its node, and hashes the values that it prints. It uses only the standard library."""

from __future__ import annotations

import json
import os
import subprocess
import sys

from pytest_swarm.checks.schema.fingerprints import without_values


def main() -> None:
    """Run the client or the shell of the `PLAN`, and pass on its output without the values. The rest is inherited."""
    plan = json.loads(os.environ["PLAN"])
    environment = {"PATH": os.environ["PATH"], **plan["environment"]}
    with subprocess.Popen(plan["command"], env=environment, stdout=subprocess.PIPE, errors="replace") as client:
        for line in client.stdout or ():
            is_row = line.startswith("[")
            is_cut_off = is_row and not line.endswith("]\n")  # perhaps within a value, which would not be hashed
            sys.stdout.write("\n" if is_cut_off else without_values(line, plan["salt"]))
            if not is_row:
                sys.stdout.flush()
    sys.exit(client.returncode)
