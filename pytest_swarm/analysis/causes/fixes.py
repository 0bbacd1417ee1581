"""The fixes that advice recommends, as data, and their text in the form in which the user defines the service. Pure."""

from __future__ import annotations

import enum
import json
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Annotated, Any

from msgspec import Meta, Struct, structs

from pytest_swarm.analysis.causes.healthchecks import START_PERIOD_MINUTES, Command
from pytest_swarm.analysis.task_lifetimes import SIGNAL_SECONDS

GRACE_PERIOD = "stop_grace_period"
_STOP_FIRST_WAIT_SECONDS = 60
"""swarmkit's `defaultOldTaskTimeout`, which no setting changes."""
STOP_FIRST_LIMIT = (
    f"Docker waits only {_STOP_FIRST_WAIT_SECONDS} s for the old task of a stop-first update, then starts the new one "
    "beside it"
)
"""Belongs to all advice that may lead to a longer grace period than that."""
_ALTERNATIVE = "\n# or instead:\n"
_KEYWORDS = {
    "command": "args",
    "deploy.endpoint_mode": "endpoint_mode",
    "deploy.labels": "labels",
    "deploy.replicas": "replicas",
    "deploy.update_config.order": "order",
    "deploy.update_config.parallelism": "parallelism",
    "entrypoint": "command",
    "healthcheck": "healthcheck",
    GRACE_PERIOD: GRACE_PERIOD,
    "stop_signal": "stop_signal",
}
"""The keyword of `swarm.deploy` for each Compose key."""
_PLAIN_TEXT = re.compile(r"(?!(?:true|false|yes|no|on|off|null|y|n)$)(?:[a-z][\w.,@-]*|\d+[sm])", re.IGNORECASE)
"""YAML reads these as strings without quotes."""


class Form(enum.StrEnum):
    """How a service is defined: in a Compose file, or by the keywords of `swarm.deploy`."""

    COMPOSE = "compose"
    DEPLOY = "deploy"


class Fix(Struct, frozen=True, omit_defaults=True, forbid_unknown_fields=True):
    """One setting of a service, or an instruction for a person."""

    key: Annotated[str, Meta(description="A Compose key, such as `deploy.update_config.order`.")] = ""
    value: Annotated[
        str | int | tuple[str, ...] | dict[str, str | tuple[str, ...]],
        Meta(description="As the container gets it: a dollar sign is not doubled."),
    ] = ""
    instruction: Annotated[str, Meta(description="In place of a key: lines for a Dockerfile, a proxy or a test.")] = ""
    service: Annotated[str, Meta(description="Its name in the Compose file; absent for a test's only service.")] = ""
    form: Form = Form.COMPOSE
    is_alternative: Annotated[bool, Meta(description="Whether it belongs to a second fix, which works alone.")] = False


Advice = tuple[str, Sequence[Fix]]
"""What to do, and the settings for it."""


def entrypoint(argv: Sequence[str]) -> Fix:
    return Fix("entrypoint", tuple(argv))


def start_first(section: str) -> Fix:
    """`section` is `update_config` or `rollback_config`."""
    return Fix(f"deploy.{section}.order", "start-first")


def stop_signal(name: str) -> Fix:
    return Fix("stop_signal", name)


def stop_grace_period(seconds: int) -> Fix:
    return Fix(GRACE_PERIOD, f"{seconds}s")


def labels(name: str, value: str) -> Fix:
    return Fix("deploy.labels", {name: value})


def update_config(key: str, value: str | int) -> Fix:
    return Fix(f"deploy.update_config.{key}", value)


def healthcheck(check: Command) -> Fix:
    return Fix("healthcheck", {"test": ("CMD", *check), "interval": "1s", "start_period": f"{START_PERIOD_MINUTES}m"})


def seconds_of(grace_period: Fix) -> int:
    return int(str(grace_period.value).removesuffix("s"))


def exceeds_stop_first_limit(fixes: Iterable[Fix]) -> bool:
    """Whether the grace periods among one service's fixes, added up, let a task outlast Docker's wait for it."""
    seconds = sum(seconds_of(fix) for fix in fixes if fix.key == GRACE_PERIOD)
    return SIGNAL_SECONDS + seconds > _STOP_FIRST_WAIT_SECONDS


def longer_grace_period(text: str, seconds: int) -> Advice:
    """Return advice whose reader may choose more than `seconds`. Either its text or its setting states the limit."""
    settings = [stop_grace_period(seconds)]
    return text if exceeds_stop_first_limit(settings) else f"{text} {STOP_FIRST_LIMIT}.", settings


def for_service(fixes: Iterable[Fix], service: str, form: Form) -> tuple[Fix, ...]:
    return tuple(structs.replace(fix, service=service, form=form) for fix in fixes)


def preferred(fixes: Iterable[Fix]) -> list[Fix]:
    return [fix for fix in fixes if not fix.is_alternative]


def options_of(fixes: Sequence[Fix]) -> list[list[Fix]]:
    """Return the groups that each work alone, the preferred one first."""
    alternative = [fix for fix in fixes if fix.is_alternative]
    return [option for option in (preferred(fixes), alternative) if option]


def render(fixes: Sequence[Fix]) -> str:
    """Return the lines that the user adds for one service."""
    return _ALTERNATIVE.join("\n".join(_lines_of(option)) for option in options_of(fixes))


def _lines_of(fixes: Sequence[Fix]) -> Iterator[str]:
    service = fixes[0].service
    keywords = [fix for fix in fixes if fix.form is Form.DEPLOY and fix.key in _KEYWORDS]
    settings = [fix for fix in fixes if fix.key and fix not in keywords]
    instructions = [fix.instruction for fix in fixes if fix.instruction]
    if fixes[0].instruction:
        yield instructions.pop(0)
    if settings and service:
        yield f"# in the service {service}"
    yield from yaml_lines(nested(settings))
    yield from instructions
    if keywords:
        yield f"# in swarm.deploy() of {service}" if service else "# in swarm.deploy()"
        yield ", ".join(map(_as_keyword, keywords))
    if exceeds_stop_first_limit(fixes):
        yield f"# {STOP_FIRST_LIMIT}"


def _as_keyword(fix: Fix) -> str:
    value = seconds_of(fix) if fix.key == GRACE_PERIOD else fix.value
    if fix.key == "healthcheck" and isinstance(value, dict):
        value = {name: part for name, part in value.items() if name != "interval"}  # `deploy` has a short default
    return f"{_KEYWORDS[fix.key]}={json.dumps(value, ensure_ascii=False)}"


def nested(settings: Iterable[Fix]) -> dict[str, Any]:
    """Return the body of a service that has these settings."""
    body: dict[str, Any] = {}
    for setting in settings:
        *parents, name = setting.key.split(".")
        section = body
        for parent in parents:
            section = section.setdefault(parent, {})
        section[name] = setting.value
    return body


def yaml_lines(section: Mapping[str, Any]) -> Iterator[str]:
    for name, value in section.items():
        if isinstance(value, Mapping):
            yield f"{_scalar(name)}:"
            yield from (f"  {line}" for line in yaml_lines(value))
        else:
            # Compose interpolates a single dollar sign.
            yield f"{_scalar(name)}: {_scalar(value).replace('$', '$$')}"


def _scalar(value: object) -> str:
    """JSON is valid YAML."""
    if isinstance(value, str) and _PLAIN_TEXT.fullmatch(value):
        return value
    return json.dumps(value, ensure_ascii=False)
