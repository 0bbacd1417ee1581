"""Runs the services of a compose file with plain `docker run`, on an internal network."""

from __future__ import annotations

import contextlib
import re
import shlex
import time
import uuid
from collections.abc import Iterator
from pathlib import Path

import yaml

from tests.benchmarks.releases.images import LABEL
from tests.benchmarks.releases.programs import ProgramError, run

START_SECONDS = 300
_EXCEPTION = re.compile(
    r"(?:^[\w.]+(?:Error|Exception|Violation|Column)\b|^ERROR \[flask_migrate\] Error"
    r"|\b(?:\w+\\)+\w+(?:Error|Exception)): .*",  # PHP's class names have backslashes, and follow a prefix
    re.M,
)


class PlainStack:
    def __init__(self, compose: Path) -> None:
        self.services = yaml.safe_load(compose.read_text())["services"]
        self.name = f"releases-{uuid.uuid4().hex[:8]}"
        self.label = f"{LABEL}.stack={self.name}"

    def start(self, service: str, image: str = "") -> str:
        """Start a container and return its name."""
        settings = self.services[service]
        container = f"{self.name}-{service}-{uuid.uuid4().hex[:4]}"
        options = [f"--name={container}", f"--label={self.label}", f"--network={self.name}"]
        options += [f"--env={name}={value}" for name, value in settings.get("environment", {}).items()]
        for volume in settings.get("volumes", ()):
            run("docker", "volume", "create", f"--label={self.label}", f"{self.name}-{volume.partition(':')[0]}")
            options.append(f"--volume={self.name}-{volume}")
        command = shlex.split(settings.get("command", ""))
        run("docker", "run", "--detach", f"--network-alias={service}", *options, image or settings["image"], *command)
        return container

    def complete(self, service: str, image: str) -> None:
        """Run a one-shot service, which must succeed."""
        container = self.start(service, image)
        if run("docker", "wait", container).strip() != "0":
            raise ProgramError(f"{service} failed with {image}: {log_of(container)[-2000:]}")

    def becomes_healthy(self, service: str, container: str) -> bool:
        """Wait until the service's healthcheck passes, or the container exits."""
        deadline = time.monotonic() + START_SECONDS
        while is_running(container):
            with contextlib.suppress(ProgramError):
                run("docker", "exec", container, *self.services[service]["healthcheck"]["test"][1:])
                return True
            if time.monotonic() > deadline:
                raise ProgramError(f"{service} is not healthy after {START_SECONDS} s: {log_of(container)[-2000:]}")
            time.sleep(1)
        return False


@contextlib.contextmanager
def plain_stack(compose: Path) -> Iterator[PlainStack]:
    stack = PlainStack(compose)
    run("docker", "network", "create", "--internal", f"--label={stack.label}", stack.name)
    try:
        yield stack
    finally:
        for kind, listing in {"container": ["--all"], "volume": []}.items():
            if names := run("docker", kind, "ls", *listing, "--quiet", f"--filter=label={stack.label}").split():
                run("docker", kind, "rm", "--force", *names)
        run("docker", "network", "rm", stack.name)


def address_of(container: str) -> str:
    return run(
        "docker", "inspect", "--format={{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}", container
    ).strip()


def is_running(container: str) -> bool:
    return run("docker", "inspect", "--format={{.State.Running}}", container).strip() == "true"


def log_of(container: str, since: float = 0) -> str:
    return run("docker", "logs", f"--since={since:.3f}", container)


def last_exception(container: str, since: float = 0) -> str:
    return "".join(_EXCEPTION.findall(log_of(container, since))[-1:]).strip()
