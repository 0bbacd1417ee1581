"""The generated pages are current, omit no exported name and no option, and name only exported classes."""

from __future__ import annotations

import argparse
import functools
import inspect
import re
from pathlib import Path

import pytest

import pytest_swarm
from tests.manual import command_reference, finding_reference
from tests.manual import reference_contents as contents
from tests.manual.commands import COMMANDS
from tests.manual.documents import DOCUMENTS, examples, inline
from tests.manual.reference import PAGE, fixture_types, members_of, page

LISTED = {
    **contents.MEMBERS,
    **contents.BRIEF_MEMBERS,
    pytest_swarm.Audits: " ".join(pytest_swarm.Audits.__struct_fields__),
}


def test_the_reference_is_that_of_the_code() -> None:
    assert PAGE.read_text("utf-8") == page(), "run `make reference`"


def test_the_codes_of_findings_are_those_of_the_code() -> None:
    text = finding_reference.PAGE.read_text("utf-8")

    assert text == finding_reference.page(), "run `make reference`"
    assert re.findall(r"`(\S+)` \| [A-Z_]+ \|", text) == [], "describe these in tests/manual/finding_reference.py"


def test_each_exported_name_is_on_the_page() -> None:
    text = PAGE.read_text("utf-8")

    assert [name for name in pytest_swarm.__all__ if not re.search(rf"(## |`|: |> |\[){name}\b", text)] == []


@pytest.mark.parametrize("cls", LISTED, ids=lambda cls: cls.__name__)
def test_each_class_that_a_listed_signature_names_is_exported(cls: type) -> None:
    members = ["__call__"] if "__call__" in vars(cls) else LISTED[cls].split()
    named = set().union(*(_names_in_signature(cls, member) for member in members if member != cls.__name__))

    assert named & _classes_of_the_package() <= set(pytest_swarm.__all__)


def test_the_page_lists_every_method_that_the_manual_calls() -> None:
    codes = [code.content for path in DOCUMENTS for code in inline(path, "code_inline")]
    codes += [example.source for example in examples("python")]
    called = set(re.findall(r"(?<!requests\.)(?<!client\.)\b(\w+)\(", " ".join(codes)))
    methods = {name for cls in LISTED for name, _ in inspect.getmembers(cls, inspect.isfunction)}
    listed = set(re.findall(r"`(\w+)\(", PAGE.read_text("utf-8")))

    assert {"isolate", "forward"} <= called & methods <= listed


def test_each_class_of_a_fixture_is_exported() -> None:
    named = set(re.findall(r"\w+", " ".join(fixture_types().values())))

    assert {"Cluster", "Record"} <= named & _classes_of_the_package() <= set(pytest_swarm.__all__)


def _names_in_signature(cls: type, member: str) -> set[str]:
    """The page omits the types of a method's arguments, but an editor shows them."""
    function = getattr(cls, member, None)
    if inspect.isfunction(function):
        return set(re.findall(r"\w+", " ".join(function.__annotations__.values())))
    return set(re.findall(r"\w+", members_of(cls)[member].code))


@functools.cache
def _classes_of_the_package() -> set[str]:
    """Without the classes whose name also stands for a plain type, as `Task` does for a mapping."""
    text = "\n".join(path.read_text("utf-8") for path in Path(pytest_swarm.__file__).parent.rglob("*.py"))
    aliases = set(re.findall(r"^(\w+)(?:: TypeAlias)? = ", text, re.M)) - set(pytest_swarm.__all__)
    return set(re.findall(r"^class (\w+)", text, re.M)) - aliases


def test_the_page_lists_every_audit() -> None:
    section = PAGE.read_text("utf-8").partition("## Result\n")[2].partition("\n## ")[0]

    assert re.findall(r"`(\w+): \w+Audit`", section) == list(pytest_swarm.Audits.__struct_fields__)


@pytest.mark.parametrize(
    ("keywords", "own"),
    [(pytest_swarm.LoadOptions, contents.LOAD_SETTINGS), (pytest_swarm.WatchKeywords, contents.WATCH_SETTINGS)],
    ids=["load", "watch"],
)
def test_the_tables_have_each_setting_once(keywords: type, own: dict[str, str]) -> None:
    assert sorted(" ".join([*contents.SHARED_SETTINGS, *own]).split()) == sorted(keywords.__annotations__)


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
