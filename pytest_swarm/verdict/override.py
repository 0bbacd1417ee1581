"""Merges the Compose settings of a verdict's fixes into one override file. Pure."""

from __future__ import annotations

import hashlib
import json
import shlex
import textwrap
from collections import defaultdict
from collections.abc import Iterator, Sequence
from pathlib import PurePath
from typing import NamedTuple

from msgspec import structs

from pytest_swarm.analysis.causes import fixes
from pytest_swarm.analysis.causes.fixes import GRACE_PERIOD, Fix, Form
from pytest_swarm.analysis.stack_files import StackFiles
from pytest_swarm.runtime.messages import Dialect
from pytest_swarm.verdict.model import Problem
from pytest_swarm.verdict.outcome import Measured
from swarm_loadgen.masking import printable

_WIDTH = 100
_DIGITS = 8
_Settings = dict[tuple[str, str], Fix]
"""By service and key."""


class Override(NamedTuple):
    name: str
    """It follows from the settings, so a run that uses one file never replaces it with its further fixes."""
    text: str
    edits: str = ""
    """What the user's own files need before `docker stack deploy` can merge this one."""

    def how_to_try(self, folder: PurePath, dialect: Dialect) -> str:
        path = str(folder / self.name)
        if dialect.is_command:
            how = f"name this file after yours:\n  {shlex.quote(path)}"
        else:
            how = f"add this file after yours in deploy_stack():\n  {json.dumps(path, ensure_ascii=False)}"
        return "\n".join([f"To try the Compose settings of the fixes, {how}", *textwrap.wrap(self.edits, _WIDTH)])


def override_for(run: Measured, problems: Sequence[Problem]) -> Override | None:
    """Return the override that fits the Compose files of the run's stack."""
    return override_of(problems, run.service.stack_files if run.service else None)


def override_of(problems: Sequence[Problem], files: StackFiles | None = None) -> Override | None:
    """Return None if no problem has a fix of Compose settings alone."""
    merged: _Settings = {}
    fixed = []
    left = []
    for problem in problems:
        options = [option for option in fixes.options_of(problem.fixes) if _fits(option, merged)]
        if options:
            merged |= {(fix.service, fix.key): _merged(fix, merged) for fix in options[0]}
            fixed.append(problem)
        elif not problem.is_allowed:
            left.append(problem)
    if not fixed:
        return None
    files = files or StackFiles()
    settings = list(merged.values())
    body = _body(settings, files.version_for(settings))
    edits = ", and ".join(files.edits_for(settings))
    if edits:
        edits = f"`docker stack deploy` can merge this file only after you edit yours: {edits}."
    digest = hashlib.sha256(body.encode()).hexdigest()[:_DIGITS]
    return Override(
        f"compose.fixes-{digest}.yml", "\n".join([*_comments(fixed, left, settings, edits), body, ""]), edits
    )


def _body(settings: Sequence[Fix], version: str) -> str:
    by_service = defaultdict(list)
    for fix in settings:
        by_service[fix.service].append(fix)
    services = {service: fixes.nested(own) for service, own in by_service.items()}
    for body in services.values():
        if "healthcheck" in body:  # an earlier `disable: true` would survive the merge
            body["healthcheck"] = {**body["healthcheck"], "disable": False}
    header = {"version": version} if version else {}
    return "\n".join(fixes.yaml_lines({**header, "services": services}))


def _fits(option: Sequence[Fix], merged: _Settings) -> bool:
    """Half of a fix may do harm, as an entrypoint does whose shell a person must first add to the image."""
    for fix in option:
        if not (fix.key and fix.service and fix.form is Form.COMPOSE):
            return False
        if fix.key != GRACE_PERIOD and merged.get((fix.service, fix.key), fix).value != fix.value:
            return False
    return True


def _merged(fix: Fix, merged: _Settings) -> Fix:
    """Grace periods add up: a pause for the proxy precedes the wait for in-flight requests."""
    earlier = merged.get((fix.service, fix.key))
    if earlier is None or fix.key != GRACE_PERIOD:
        return fix
    total = fixes.stop_grace_period(fixes.seconds_of(earlier) + fixes.seconds_of(fix))
    return structs.replace(fix, value=total.value)


def _comments(fixed: Sequence[Problem], left: Sequence[Problem], settings: Sequence[Fix], edits: str) -> Iterator[str]:
    """The advice has the conditions of its settings."""
    texts = [f"{problem.title}. {problem.fix.rstrip(':.')}." for problem in fixed]
    if any(fixes.exceeds_stop_first_limit([setting]) for setting in settings):
        texts.append(f"{fixes.STOP_FIRST_LIMIT}.")
    texts += [f"Not fixed here: {problem.title}." for problem in left]
    for text in [*texts, edits]:
        words = " ".join(printable(text).split())
        yield from textwrap.wrap(words, _WIDTH, initial_indent="# ", subsequent_indent="#   ")
