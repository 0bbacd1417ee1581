"""A container whose node is this machine, with a bare Python."""

import os
import subprocess
import sys

from pytest_swarm.stack.database.container_access import Container, Output


class LocalNode:
    printed = ""

    def run(self, command, environment):
        arguments = [sys.executable, *command[1:]]
        variables = environment | {"PATH": os.defpath}
        done = subprocess.run(arguments, env=variables, capture_output=True, text=True, timeout=60, check=False)
        self.printed = done.stdout
        return Output(done.returncode, done.stdout, done.stderr)


class LocalContainer:
    service = "db"
    run_on_node = Container.run_on_node
    on_node = Container.on_node

    def __init__(self, pid):
        self.node = LocalNode()
        self.details = {"State": {"Pid": pid}, "Config": {}}
