"""The parsers of `swarm-rollout` and `swarmd`, for the tests of their help and of the documented commands."""

from __future__ import annotations

import argparse
import re
import shlex
from collections.abc import Iterator

from orchestrator.command_line import build_parser
from pytest_swarm.cli.main import _parser

PROGRAMS = {"swarm-rollout": _parser(), "swarmd": build_parser()}


def subcommands(parser: argparse.ArgumentParser) -> dict[str, argparse.ArgumentParser]:
    actions = (each for each in parser._actions if isinstance(each, argparse._SubParsersAction))
    return {name: command for action in actions for name, command in action.choices.items()}


def with_subcommands(parser: argparse.ArgumentParser) -> Iterator[argparse.ArgumentParser]:
    """The parser, and those of its subcommands at any depth."""
    yield parser
    for command in subcommands(parser).values():
        yield from with_subcommands(command)


COMMANDS = {each.prog: each for program in PROGRAMS.values() for each in with_subcommands(program)}
"""Every command by its full name, such as `swarm-rollout cluster ls`."""


def examples_in(help_text: str) -> list[str]:
    """The command lines at the end of a help text."""
    found = re.search(r"^examples?:\n((?:  .+\n?)+)\Z", help_text, re.M)
    return [line.strip() for line in found[1].splitlines()] if found else []


def words_of(command: str) -> list[str]:
    """Split a command line as a shell does. For `eval "$(COMMAND)"`, return the words of COMMAND."""
    words = shlex.split(command)
    return shlex.split(words[1].removeprefix("$(").removesuffix(")")) if words[0] == "eval" else words


def parse(program: str, arguments: list[str]) -> None:
    """Parse a command line without running it. Raises SystemExit if the program rejects it."""
    PROGRAMS[program].parse_args(arguments)
