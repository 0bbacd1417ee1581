"""Renders `docs/commands/options.md` from the commands' parsers; `tests/manual/reference.py` writes it.

It does not use argparse's formatter, whose output depends on the terminal's width and on the Python version.
"""

from __future__ import annotations

import argparse
import re
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from tests.manual.commands import COMMANDS, PROGRAMS

PAGE = Path(__file__).parents[2] / "docs/commands/options.md"
INTRODUCTION = """\
# Command reference

Every option of `swarm-rollout` and `swarmd`; `--help` also has examples.
See also [the exit statuses](../reference/budgets.md#exit-statuses) and
[the options of pytest](../reference/options.md)."""
_EXIT_STATUS = re.compile(r" (The exit status is|Exit status:) .*")
"""The end of a description, which the manual has in one table."""


class Option(NamedTuple):
    """An option or a positional argument. `group` is empty unless the help lists it under a heading of its own."""

    group: str
    spelling: str
    text: str


def page() -> str:
    """The text of the page."""
    users: dict[Option, list[str]] = {}
    for command in COMMANDS.values():
        for option in _options(command):
            users.setdefault(option, []).append(name_of(command))
    shared = {option: names for option, names in users.items() if option.group and len(names) > 1}
    parts = [INTRODUCTION]
    for command in COMMANDS.values():
        parts += _section(command, shared)
    parts.append("## Shared options")
    for group in dict.fromkeys(option.group for option in shared):
        parts += _shared_section(group, shared)
    return "\n\n".join(parts) + "\n"


def name_of(command: argparse.ArgumentParser) -> str:
    """The heading of a command's section."""
    return command.prog.removeprefix("swarm-rollout ")


def _section(command: argparse.ArgumentParser, shared: dict[Option, list[str]]) -> Iterator[str]:
    yield f"{'##' if command.prog in PROGRAMS else '###'} {name_of(command)}"
    yield f"`{_usage(command)}`"
    yield _markdown(_EXIT_STATUS.sub("", command.description or ""))
    options = list(_options(command))
    if own := [option for option in options if option not in shared]:
        yield _list(own)
    if groups := dict.fromkeys(option.group for option in options if option in shared):
        yield f"Shared options: {', '.join(_link(group, _heading(group)) for group in groups)}."


def _shared_section(group: str, shared: dict[Option, list[str]]) -> Iterator[str]:
    """One list for each set of commands, the largest set first."""
    by_commands: dict[tuple[str, ...], list[Option]] = {}
    for option, names in shared.items():
        if option.group == group:
            by_commands.setdefault(tuple(names), []).append(option)
    yield f"### {_heading(group)}"
    for commands in sorted(by_commands, key=len, reverse=True):
        yield f"For {', '.join(commands)}:"
        yield _list(by_commands[commands])


def _usage(command: argparse.ArgumentParser) -> str:
    if command.usage:
        return command.usage % {"prog": command.prog}
    words = [command.prog]
    if any(action.option_strings and action.dest != "help" for action in command._actions):
        words.append("[options]")
    for action in command._get_positional_actions():
        optional = "[{}]" if action.nargs == argparse.PARSER and not action.required else "{}"
        form = {"?": "[{}]", "*": "[{}...]", "+": "{}..."}.get(str(action.nargs), optional)
        words.append(form.format(action.metavar))
    return " ".join(words)


def _options(command: argparse.ArgumentParser) -> Iterator[Option]:
    for group in command._action_groups:
        title = "" if group in (command._positionals, command._optionals) else group.title or ""
        for action in group._group_actions:
            is_listed = not isinstance(action, argparse._HelpAction | argparse._SubParsersAction)
            if is_listed and action.help != argparse.SUPPRESS:
                yield Option(title, _spelling(action), _markdown((action.help or "") % vars(action)))


def _spelling(action: argparse.Action) -> str:
    """For example: `-d`, `--data TEXT`."""
    value = action.metavar or "|".join(map(str, action.choices or ())) or action.dest.upper()
    *short, long = action.option_strings or [""]
    return ", ".join(f"`{flag}`" for flag in (*short, long if action.nargs == 0 else f"{long} {value}".strip()))


def _markdown(text: str) -> str:
    """Show options, variables and quoted values as code, so that `*` and `$` are not read as markup."""
    return re.sub(r"`[^`]*`|(?<![\w-])(--[a-z][a-z-]*|\$[A-Z_]+|'[^' ]+')", _as_code, text)


def _as_code(found: re.Match[str]) -> str:
    return f"`{found[1]}`" if found[1] else found[0]


def _heading(group: str) -> str:
    return f"{group[0].upper()}{group[1:]} options"


def _link(text: str, heading: str) -> str:
    return f"[{text}](#{heading.lower().replace(' ', '-')})"


def _list(options: list[Option]) -> str:
    return "\n".join(f"- {option.spelling}: {option.text}" for option in options)
