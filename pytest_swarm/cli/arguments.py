"""Argument types, examples in help texts, and the options that the commands share with pytest."""

from __future__ import annotations

import argparse
import contextlib
from collections.abc import Callable
from pathlib import Path
from typing import Any, TypeAlias, TypeVar

from pytest_swarm.analysis.budget import BadBudget
from pytest_swarm.options import DECLARATIONS, ENGINES, Options, build_options, positive, stored_engine
from pytest_swarm.runtime.host.entry_point import UsageError
from pytest_swarm.runtime.values import parse_seconds

T = TypeVar("T")
Commands: TypeAlias = "argparse._SubParsersAction[argparse.ArgumentParser]"
_DEFAULTS = {"report_dir": "swarm-report"}
"""A command always writes a report."""
_BASELINE_NAMES = ("save", "compare")
"""The options that name a baseline. The commands accept any non-empty name; pytest requires a `plain_name`."""


def argument(parse: Callable[[str], T]) -> Callable[[str], T]:
    """Make argparse show the message of the parser's ValueError."""

    def parse_argument(text: str) -> T:
        try:
            return parse(text)
        except ValueError as error:
            # A budget's message quotes the bad part itself.
            message = str(error) if isinstance(error, BadBudget) else f"{error}, not {text!r}"
            raise argparse.ArgumentTypeError(message) from None

    return parse_argument


count = argument(positive)


def not_empty(text: str) -> str:
    """Reject an empty value: an unset shell variable would silently turn the option off."""
    if not text.strip():
        raise argparse.ArgumentTypeError("expected a value, not an empty string")
    return text


def duration(text: str) -> float:
    with contextlib.suppress(ValueError):
        return parse_seconds(text)
    raise argparse.ArgumentTypeError(f"expected a duration such as 30s or 500ms, not {text!r}")


class _ExampleFormatter(argparse.HelpFormatter):
    """Wraps all text except the examples, which must stay on one line each to be copied."""

    def _fill_text(self, text: str, width: int, indent: str) -> str:
        return text if text.startswith(("example:\n", "examples:\n")) else super()._fill_text(text, width, indent)


def add_examples(command: argparse.ArgumentParser, *examples: str) -> None:
    """End the command's help with these complete command lines."""
    command.epilog = "\n  ".join(["examples:" if len(examples) > 1 else "example:", *examples])
    command.formatter_class = _ExampleFormatter


def _engine(text: str) -> str:
    if stored_engine(text) not in ENGINES:
        raise argparse.ArgumentTypeError(f"expected swarmd or docker, not {text!r}")
    return stored_engine(text)


def add_engine_option(command: argparse._ActionsContainer) -> None:
    """Add --engine for a command that boots one cluster."""
    text = "orchestrator that runs the cluster (default: swarmd)"
    command.add_argument("--engine", type=_engine, metavar="swarmd|docker", help=text)


def add_options(command: argparse._ActionsContainer, group: str) -> None:
    """Add one group of the options that `Options` declares."""
    for option in DECLARATIONS:
        if option.group == group:
            add_option(command, option.field, _DEFAULTS.get(option.field))


def add_option(command: argparse._ActionsContainer, field: str, default: str | None = None, text: str = "") -> None:
    """Add the option for a field of `Options`, optionally with the command's own default and help text."""
    option = next(declared for declared in DECLARATIONS if declared.field == field)
    shown = default or option.default_text
    text = (text or option.help).replace("%", "%%") + (f" (default: {shown})" if shown else "")
    parse = not_empty if field in _BASELINE_NAMES else argument(option.parse)
    value: dict[str, Any] = {"type": parse, "metavar": option.metavar} if option.metavar else {"action": "store_true"}
    command.add_argument(f"--{option.name}", dest=field, default=default, help=text, **value)


def add_report_options(command: argparse.ArgumentParser) -> argparse._ArgumentGroup:
    """Add the budget, the reports and the baselines of a command that measures once."""
    group = command.add_argument_group("budget and reports")
    add_options(group, "report")
    group.add_argument("--junitxml", type=Path, metavar="FILE", help="write the result as a JUnit XML file")
    add_options(group, "baseline")
    return group


def options_from(args: argparse.Namespace, **more: Any) -> Options:
    """Return the session options of a command. Raises UsageError."""
    given = {option.field: getattr(args, option.field, None) for option in DECLARATIONS} | more
    values = {field: value for field, value in given.items() if value not in (None, "")}
    origins = {option.field: f"--{option.name}" for option in DECLARATIONS if option.field in values}
    try:
        return build_options(values, origins | {"host": "--swarm-host"}, "--")
    except ValueError as error:
        raise UsageError(str(error)) from None
