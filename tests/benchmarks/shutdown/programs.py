"""Unmodified third-party programs that serve HTTP, and what each does to an in-flight request when it is stopped.

`programs.toml` lists them, `program_images.py` builds their images, and `slow_request.py` confirms each `truth`.
"""

from __future__ import annotations

import tomllib
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Literal

FOLDER = Path(__file__).parent
Truth = Literal["finishes", "cuts", "ignores"]


@dataclass(frozen=True)
class SlowRequest:
    """An upload if it has a body, and otherwise a download of the large file in the container's /data."""

    path: str
    method: str = "GET"
    content_type: str = "application/json"
    body: str = ""
    """The end of the upload. Padding precedes it, so the program has to read everything before it can respond."""
    padding: str = " "
    status: int = 200

    @property
    def kind(self) -> str:
        return "upload" if self.body else "download"


@dataclass(frozen=True)
class Program:
    name: str
    title: str
    version: str
    language: str
    command: str
    """The image's CMD, in shell syntax. No shell runs it."""
    port: int
    scheme: Literal["http", "https"]
    path: str
    """A route that returns 200 quickly."""
    slow_requests: tuple[SlowRequest, ...]
    truth: Truth
    """The result of the first slow request. With "ignores", the program serves until SIGKILL ends it."""
    loses_busy_clients: bool = False
    """Whether a program that finishes the slow request loses requests of busy clients when its grace period ends."""
    database: str = ""
    """What `path` uses, if the program is one of `applications.toml`."""
    note: str = ""
    seen: bool = False
    """Whether the program was used in the design of the shutdown check."""
    held_out: bool = False
    """Whether the check was neither designed nor corrected on the program."""
    entrypoint: str = ""
    user: str = "root"
    healthcheck: bool = False
    debian: tuple[str, ...] = ()
    debian_dependencies: bool = False
    conda: tuple[str, ...] = ()
    pypi: tuple[str, ...] = ()
    """`program_requirements/NAME.txt` pins these packages and their dependencies."""
    files: dict[str, str] = field(default_factory=dict, hash=False)
    """The text of each configuration file in /app."""
    dockerfile: tuple[str, ...] = ()
    """Additional instructions, which follow USER."""

    @property
    def is_correct(self) -> bool:
        return self.truth == "finishes" and not self.loses_busy_clients

    @property
    def image(self) -> str:
        return f"shutdown-{self.name}:1"


def _program(name: str, entry: dict[str, Any]) -> Program:
    fields = {key: tuple(value) if isinstance(value, list) else value for key, value in entry.items()}
    fields["slow_requests"] = tuple(SlowRequest(**request) for request in entry.get("slow_requests", ()))
    return Program(name=name, **fields)


def _programs_in(file_name: str) -> dict[str, Program]:
    entries = tomllib.loads((FOLDER / file_name).read_text())
    return {name: _program(name, entry) for name, entry in entries.items()}


PROGRAMS = _programs_in("programs.toml")
APPLICATIONS = _programs_in("applications.toml")
DATABASES = {"Postgres": "releases-postgres:18", "MariaDB": "releases-mariadb:10.11", "Redis": "shutdown-base:redis"}
DATABASE_ENV = {"MARIADB_DATABASE": "app", "MARIADB_USER": "app", "MARIADB_PASSWORD": "benchmark"}
DATABASE_IS_READY = "netstat -ltn | grep -qE ':(5432|3306|6379) '"
