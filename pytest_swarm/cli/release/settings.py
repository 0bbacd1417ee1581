"""Applies the repository's settings to a command line. Each long option of `skew` is a key, as is `files`."""

from __future__ import annotations

import argparse
import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, get_args

from pytest_swarm.analysis.audits.release.acceptance import FAILED_RESTART, AcceptedSubject, KnownProblem
from pytest_swarm.analysis.audits.release.skew import CauseCode
from pytest_swarm.cli.release.settings_file import read_settings
from pytest_swarm.runtime.host.entry_point import UsageError
from pytest_swarm.runtime.messages import nearest_name

_ACCEPT = "accept"
_NO_KEYS = ("help", "no_settings")
_ALTERNATIVES = ({"from_ref", "image", "update", "to"}, {"url", "path"})
"""Ways to say one thing. If the command line has one of them, none comes from the settings."""
_ROUTE = re.compile(r"[A-Z-]+ \S.* (0|\d{3})")
_EXAMPLE = 'accept.address.route."GET /offer 404" = "the reason"'


def apply_settings(args: argparse.Namespace, skew: argparse.ArgumentParser, arguments: Sequence[str]) -> None:
    """Add the settings that the command line does not override. `check` takes only `accept`. Raises UsageError."""
    command, *words = arguments
    if args.no_settings or not (command == "skew" or args.tests or args.explore or args.visit):
        return
    file, table = read_settings()
    try:
        args.accept = tuple(_known_problems(table.pop(_ACCEPT, {})))
        values = _values(skew, table)
    except UsageError as error:
        raise UsageError(f"{file}: {error}") from None
    if command == "skew":
        overridden = _overridden(skew, words)
        vars(args).update({dest: value for dest, value in values.items() if dest not in overridden})


def _overridden(parser: argparse.ArgumentParser, words: Sequence[str]) -> set[str]:
    """Parse again without defaults: an option also wins if it is given with its default value."""
    blank = argparse.Namespace(**{action.dest: None for action in parser._actions})
    given = {dest for dest, value in vars(parser.parse_args(words, blank)).items() if value not in (None, [])}
    return given.union(*(group for group in _ALTERNATIVES if group & given))


def _values(parser: argparse.ArgumentParser, table: Mapping[str, object]) -> dict[str, Any]:
    """Return the values by `dest`, as the options' own types and actions make them."""
    actions = {
        name.removeprefix("--"): action
        for action in parser._actions
        for name in action.option_strings or [f"--{action.dest}"]
        if name.startswith("--") and action.dest not in _NO_KEYS
    }
    values = argparse.Namespace()
    for key, value in table.items():
        if key not in actions:
            advice = _closest(key, [*actions, _ACCEPT]) or "use files, accept, or a long option of swarm-rollout skew"
            raise UsageError(f"unknown key {key!r}: {advice}")
        for argument in _occurrences(key, actions[key], value):
            actions[key](parser, values, argument, f"--{key}")
    return vars(values)


def _occurrences(key: str, action: argparse.Action, value: object) -> list[Any]:
    """Return the argument of each time that the option would appear on a command line."""
    if action.nargs == 0:
        if not isinstance(value, bool):
            raise UsageError(f"{key} must be true or false, without quotes: write {key} = true")
        return [[]] if value else []
    items = value if isinstance(value, list) else [value]
    takes_several = action.nargs in ("*", "+")
    placeholder = str(action.metavar or next(iter(action.choices or [key.upper()]))).strip("'")
    if takes_several or isinstance(action, argparse._AppendAction):
        parsed = [_parse(key, action, item, f'a list of strings: write {key} = ["{placeholder}"]') for item in items]
        return [parsed] if takes_several else parsed
    if placeholder.endswith(",...") and all(isinstance(item, str) for item in items):
        value = ",".join(map(str, items))
    return [_parse(key, action, value, f'a string: write {key} = "{placeholder}"')]


def _parse(key: str, action: argparse.Action, value: object, expected: str) -> object:
    is_number = type(value) in (int, float) and action.metavar in ("N", "TIME")
    if not (isinstance(value, str) or is_number):
        raise UsageError(f"{key} must be {expected}")  # the value may be a secret
    if isinstance(value, str) and "\0" in value:
        raise UsageError(f"{key} contains a null character: remove it")
    try:
        parsed = action.type(str(value)) if callable(action.type) else str(value)
        parsed = parsed.expanduser() if isinstance(parsed, Path) else parsed
    except (argparse.ArgumentTypeError, ValueError, RuntimeError) as error:
        raise UsageError(f"{key}: {error}") from None
    if action.choices is not None:
        _require_one_of(key, str(parsed), [str(choice) for choice in action.choices])
    return parsed


def _known_problems(table: object) -> Iterator[KnownProblem]:
    for code, subjects in _entries(table):
        _require_one_of(_ACCEPT, code, get_args(CauseCode))
        for subject, names in _entries(subjects):
            _require_one_of(f"{_ACCEPT}.{code}", subject, [subject.value for subject in AcceptedSubject])
            for name, reason in _entries(names):
                words = reason.split() if isinstance(reason, str) else []
                entry = KnownProblem(code, AcceptedSubject(subject), name, " ".join(words))
                if not entry.reason:
                    raise UsageError(f"{entry.key} needs a reason: say between the quotes why this is safe")
                if entry.subject is AcceptedSubject.ROUTE and not _ROUTE.fullmatch(name):
                    raise UsageError(f"{entry.key} needs a method, a route and a status, as in {_EXAMPLE}")
                if entry.subject is AcceptedSubject.VERSION and entry.key != FAILED_RESTART.key:
                    raise UsageError(f"{entry.key} accepts nothing: only {FAILED_RESTART.key} names a version")
                yield entry


def _entries(table: object) -> list[tuple[str, object]]:
    if not isinstance(table, dict):
        raise UsageError(f"{_ACCEPT} takes the lines that the verdict prints, such as {_EXAMPLE}")
    return list(table.items())


def _require_one_of(key: str, word: str, known: Collection[str]) -> None:
    if word not in known:
        raise UsageError(f"{key} has {word!r}: " + (_closest(word, known) or f"choose from {', '.join(known)}"))


def _closest(word: str, known: Collection[str]) -> str:
    similar = nearest_name(word, known, min_similarity=0.6)
    return f"did you mean {similar!r}?" if similar else ""
