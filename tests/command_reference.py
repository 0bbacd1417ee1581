"""Renders `docs/reference-commands.md` from the commands' parsers; `tests/reference.py` writes it.

It does not use argparse's formatter, whose output depends on the terminal's width and on the Python version.
"""

from __future__ import annotations

import argparse
import re
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from tests.commands import COMMANDS, PROGRAMS, examples_in, subcommands

PAGE = Path(__file__).parents[1] / "docs" / "reference-commands.md"
INTRODUCTION = """\
# Command reference

Every option of `swarm-rollout` and `swarmd`; each command also has `--help`. Options that several commands have are
listed once, under [Shared options](#shared-options). For the options of pytest, see [Write a test](first-test.md).
`make reference` generates this page."""


class Option(NamedTuple):
    """An option or a positional argument. `group` is empty unless the help lists it under a heading of its own."""

    group: str
    spelling: str
    text: str


def page() -> str:
    """The text of the page."""
    commands = COMMANDS.values()
    users: dict[Option, list[str]] = {}
    for command in commands:
        for option in _options(command):
            users.setdefault(option, []).append(name_of(command))
    shared = {option: names for option, names in users.items() if option.group and len(names) > 1}
    parts = [INTRODUCTION, *(part for command in commands for part in _section(command, shared)), "## Shared options"]
    for group in dict.fromkeys(option.group for option in shared):
        rows = [(*option[1:], ", ".join(names)) for option, names in shared.items() if option.group == group]
        parts += [f"### {_heading(group)}", _table(("option", "description", "commands"), rows)]
    return "\n\n".join(parts) + "\n"


def name_of(command: argparse.ArgumentParser) -> str:
    """The heading of a command's section."""
    return command.prog.removeprefix("swarm-rollout ")


def _section(command: argparse.ArgumentParser, shared: dict[Option, list[str]]) -> Iterator[str]:
    yield f"{'##' if command.prog in PROGRAMS else '###'} {name_of(command)}"
    yield f"`{_usage(command)}`"
    yield _markdown(command.description or "")
    yield "\n".join(["```console", *(f"$ {each}" for each in examples_in(command.epilog or "")), "```"])
    if below := subcommands(command):
        yield f"Commands: {', '.join(_link(name, name_of(each)) for name, each in below.items())}."
    options = list(_options(command))
    if own := [option[1:] for option in options if option not in shared]:
        yield _table(("option", "description"), own)
    if groups := dict.fromkeys(option.group for option in options if option in shared):
        yield f"Shared options: {', '.join(_link(group, _heading(group)) for group in groups)}."


def _usage(command: argparse.ArgumentParser) -> str:
    if command.usage:
        return command.usage % {"prog": command.prog}
    words = [command.prog]
    if any(each.option_strings and each.dest != "help" for each in command._actions):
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
    return ", ".join(f"`{each}`" for each in (*short, long if action.nargs == 0 else f"{long} {value}".strip()))


def _markdown(text: str) -> str:
    """Show options, variables and quoted values as code, so that `*` and `$` are not read as markup."""
    return re.sub(r"`[^`]*`|(?<![\w-])(--[a-z][a-z-]*|\$[A-Z_]+|'[^' ]+')", _as_code, text)


def _as_code(found: re.Match[str]) -> str:
    return f"`{found[1]}`" if found[1] else found[0]


def _heading(group: str) -> str:
    return f"{group[0].upper()}{group[1:]} options"


def _link(text: str, heading: str) -> str:
    return f"[{text}](#{heading.lower().replace(' ', '-')})"


def _table(header: tuple[str, ...], rows: list[tuple[str, ...]]) -> str:
    first, *others = ("| " + " | ".join(cell.replace("|", r"\|") for cell in row) + " |" for row in (header, *rows))
    return "\n".join([first, "|---" * len(header) + "|", *others])
