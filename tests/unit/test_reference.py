"""The generated pages are current, and omit no option."""

from __future__ import annotations

import argparse
import re

import pytest

from tests.manual import command_reference, finding_reference
from tests.manual.commands import COMMANDS


def test_the_codes_of_findings_are_those_of_the_code() -> None:
    text = finding_reference.PAGE.read_text("utf-8")

    assert text == finding_reference.page(), "run `make reference`"
    assert re.findall(r"`(\S+)` \| [A-Z_]+ \|", text) == [], "describe these in tests/manual/finding_reference.py"


def test_the_command_reference_is_that_of_the_parsers() -> None:
    assert command_reference.PAGE.read_text("utf-8") == command_reference.page(), "run `make reference`"


@pytest.mark.parametrize("command", COMMANDS.values(), ids=COMMANDS)
def test_the_section_of_a_command_leads_to_exactly_its_options(command: argparse.ArgumentParser) -> None:
    name = command_reference.name_of(command)
    parts = re.split(r"^#+ (.+)\n", command_reference.PAGE.read_text("utf-8"), flags=re.M)[1:]
    sections = {title.lower().replace(" ", "-"): text for title, text in zip(parts[::2], parts[1::2], strict=True)}
    own = sections[name.replace(" ", "-")]
    lists = [own]
    for anchor in re.findall(r"\(#([\w-]+-options)\)", own):
        shared = re.findall(r"^For (.+):\n\n((?:- .+\n)+)", sections[anchor], re.M)
        lists += [options for commands, options in shared if name in commands.split(", ")]

    spellings = re.findall(r"^- (`.+?`): ", "\n".join(lists), re.M)
    listed = re.findall(r"`(-[\w-]+)", " ".join(spellings))
    assert sorted([*listed, "-h", "--help"]) == sorted(command._option_string_actions)
