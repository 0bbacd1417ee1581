"""Recognises the services that a team runs for itself, and not for its users. Pure."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterable

_STAND_IN = re.compile(r"mail(?:hog|pit|dev|catcher)|inbucket|localstack")
_TOOL = re.compile(rf"adminer|pgadmin4|phpmyadmin|visualizer|{_STAND_IN.pattern}")
_TOOL_PROGRAMS = frozenset(["flower", "locust", "rq-dashboard"])
"""These often run from the application's image, and publish a port."""
_MONITOR = re.compile(r"grafana|kibana|prometheus|alertmanager|portainer(?:-[ce]e)?|mongo-express|redis-commander")


def is_tool(name: str, image: str, command: Iterable[str] = ()) -> bool:
    """Whether its name, its image or a word of its command is that of a tool for developers."""
    names = {name, short_name(image)}
    programs = names.union(map(posixpath.basename, command))
    return any(map(_TOOL.fullmatch, names)) or not _TOOL_PROGRAMS.isdisjoint(programs)


def is_stand_in(name: str, image: str) -> bool:
    """Whether it is a tool that the application calls, in place of a provider's service."""
    return any(map(_STAND_IN.fullmatch, {name, short_name(image)}))


def is_dashboard(name: str, image: str, command: Iterable[str]) -> bool:
    """Whether it is a tool, or a monitor. Unlike a tool, a monitor may be a stack's application."""
    return is_tool(name, image, command) or bool(_MONITOR.fullmatch(short_name(image)))


def short_name(image: str) -> str:
    """Return an image's name without its registry, owner, tag and digest."""
    return re.split("[:@]", posixpath.basename(image))[0]
