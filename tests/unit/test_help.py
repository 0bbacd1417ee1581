"""The help of each command has examples that work, and uses its terms consistently."""

from __future__ import annotations

import argparse
import re

import pytest

from tests.manual.commands import COMMANDS, examples_in, parse, words_of

for_each_command = pytest.mark.parametrize("command", COMMANDS.values(), ids=COMMANDS)


def test_nested_commands_are_covered() -> None:
    assert {"swarm-rollout", "swarm-rollout check", "swarm-rollout cluster env", "swarmd backup"} <= set(COMMANDS)


@for_each_command
def test_the_help_ends_with_valid_examples_of_its_command(command: argparse.ArgumentParser) -> None:
    examples = examples_in(command.format_help())

    assert examples
    for example in examples:
        words, name = words_of(example), command.prog.split()
        assert words[: len(name)] == name
        parse(words[0], words[1:])


@for_each_command
def test_a_narrow_terminal_does_not_wrap_the_examples(
    command: argparse.ArgumentParser, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("COLUMNS", "30")

    assert examples_in(command.format_help()) == examples_in(command.epilog or "")


def test_a_narrow_terminal_wraps_the_description(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("COLUMNS", "40")

    assert "Measure how many requests a rolling\nupdate" in COMMANDS["swarm-rollout"].format_help()


@for_each_command
def test_engine_means_docker_engine(command: argparse.ArgumentParser) -> None:
    """The other meaning is "orchestrator". Options, variables and paths keep their names."""
    text = " ".join(command.format_help().split())

    assert re.findall(r"\S+ (?<!Docker )[Ee]ngines?\b", text) == []
