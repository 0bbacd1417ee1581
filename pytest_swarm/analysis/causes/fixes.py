"""The settings that advice recommends, in the form in which the user defines the service. Pure."""

from __future__ import annotations

import dataclasses
import enum
import json
from collections.abc import Sequence

from pytest_swarm.analysis.causes.healthchecks import START_PERIOD_MINUTES, Command, compose_lines

ALTERNATIVE = "\n# or instead:\n"
"""Separates the lines of two fixes."""


class Form(enum.Enum):
    """How a service is defined."""

    COMPOSE = enum.auto()
    DEPLOY = enum.auto()
    """By the keywords of `swarm.deploy`."""


@dataclasses.dataclass(frozen=True)
class Fix:
    """One setting in each form. A proxy's own configuration has only `lines`, which then apply to every form."""

    lines: str
    """For the Compose file."""
    keyword: str = ""
    is_alternative: bool = False
    """Whether it belongs to a second fix, which works without the first."""


Advice = tuple[str, Sequence[Fix]]
"""What to do, and the settings for it."""


def render(fixes: Sequence[Fix], form: Form, service: str = "") -> str:
    """Return the lines that the user adds. A comment names the `service`, if one is given."""
    if form is Form.COMPOSE:
        heading = [f"# in the service {service}"] if service and any(fix.keyword for fix in fixes) else []
        return "\n".join([*heading, *(fix.lines for fix in fixes)])
    lines = [fix.lines for fix in fixes if not fix.keyword]
    if keywords := [fix.keyword for fix in fixes if fix.keyword]:
        lines += [f"# in swarm.deploy() of {service}" if service else "# in swarm.deploy()", ", ".join(keywords)]
    return "\n".join(lines)


def entrypoint(argv: Sequence[str]) -> Fix:
    words = json.dumps(list(argv), ensure_ascii=False)
    return Fix(f"entrypoint: {words.replace('$', '$$')}", keyword=f"command={words}")


def start_first(sections: Sequence[str]) -> Fix:
    """`sections` are `update_config`, `rollback_config` or both."""
    lines = "".join(f"\n  {section}:\n    order: start-first" for section in sections)
    return Fix(f"deploy:{lines}", keyword='order="start-first"' if "update_config" in sections else "")


def stop_signal(name: str) -> Fix:
    return Fix(f"stop_signal: {name}", keyword=f"stop_signal={json.dumps(name)}")


def stop_grace_period(seconds: int) -> Fix:
    return Fix(f"stop_grace_period: {seconds}s", keyword=f"stop_grace_period={seconds}")


def update_config(key: str, value: str | int) -> Fix:
    return Fix(f"deploy:\n  update_config:\n    {key}: {value}", keyword=f"{key}={json.dumps(value)}")


def healthcheck(check: Command) -> Fix:
    fields = {"test": ["CMD", *check], "start_period": f"{START_PERIOD_MINUTES}m"}
    return Fix(compose_lines(check), keyword=f"healthcheck={json.dumps(fields)}")
