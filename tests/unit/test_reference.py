"""The generated pages are up to date, and omit no public name and no option."""

from __future__ import annotations

import argparse
import inspect
import re

import pytest

import pytest_swarm
from tests import command_reference
from tests.commands import COMMANDS
from tests.reference import PAGE, page


def test_the_reference_is_that_of_the_code() -> None:
    assert PAGE.read_text("utf-8") == page(), "run `make reference`"


@pytest.mark.parametrize("name", pytest_swarm.__all__)
def test_each_public_method_is_listed_under_its_class(name: str) -> None:
    parts = re.split(r"^(?=## |\*\*|- `\w+\((?:\w*Error|Exception)\))", PAGE.read_text("utf-8"), flags=re.M)
    text = "".join(part for part in parts if re.match(rf"(## |\*\*|- `){name}\b", part))
    methods = [method for method, value in vars(getattr(pytest_swarm, name)).items() if inspect.isfunction(value)]

    assert text
    assert [method for method in methods if method[0] != "_" and not re.search(rf"`{method}[(`]", text)] == []


def test_the_command_reference_is_that_of_the_parsers() -> None:
    assert command_reference.PAGE.read_text("utf-8") == command_reference.page(), "run `make reference`"


@pytest.mark.parametrize("command", COMMANDS.values(), ids=COMMANDS)
def test_the_section_of_a_command_leads_to_exactly_its_options(command: argparse.ArgumentParser) -> None:
    name = command_reference.name_of(command)
    parts = re.split(r"^#+ (.+)\n", command_reference.PAGE.read_text("utf-8"), flags=re.M)[1:]
    sections = {title.lower().replace(" ", "-"): text for title, text in zip(parts[::2], parts[1::2], strict=True)}
    own = sections[name.replace(" ", "-")]
    linked = [row for anchor in re.findall(r"\(#([\w-]+-options)\)", own) for row in _rows(sections[anchor])]
    rows = [*_rows(own), *(row for row in linked if name in row[-1].split(", "))]

    listed = [flag for row in rows for flag in re.findall(r"`(-[\w-]+)", row[0])]
    assert sorted([*listed, "-h", "--help"]) == sorted(command._option_string_actions)


def _rows(section: str) -> list[list[str]]:
    return [line.strip("| ").split(" | ") for line in section.splitlines() if line.startswith("| `")]
