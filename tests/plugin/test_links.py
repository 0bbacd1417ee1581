"""No page, message, docstring, comment, Makefile or workflow refers to a page or a heading that is gone."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.manual.documents import CHECKOUT, anchors, inline, name_in_tests

SOURCE_FOLDERS = (".ci", ".github", "examples", "orchestrator", "pytest_swarm", "workloads")
# The other tests name the pages of earlier commits, and those of projects that they make up.
TEST_FOLDERS = ("tests/benchmarks", "tests/gate", "tests/manual")
TEXT_SUFFIXES = ("", ".html", ".mk", ".py", ".sh", ".toml", ".yml")
PAGE_PATH = re.compile(r"(?<![\w/.-])(?:docs|tests)/[\w/-]+\.md(?:#[\w-]+)?")


def files_in(*folders: str) -> Iterator[Path]:
    """Yield the files of these folders, and those at the top of the checkout."""
    yield from filter(Path.is_file, CHECKOUT.iterdir())
    for folder in folders:
        yield from filter(Path.is_file, (CHECKOUT / folder).rglob("*"))


def exists(link: str, folder: Path) -> bool:
    target, _, anchor = link.partition("#")
    file = (folder / target).resolve()
    return file.exists() and (not anchor or anchor in anchors(file))


def missing_pages(text: str) -> list[str]:
    return [path for path in PAGE_PATH.findall(text) if not exists(path, CHECKOUT)]


PAGES = sorted(file for file in files_in("docs", "tests", *SOURCE_FOLDERS) if file.suffix == ".md")


@pytest.mark.parametrize("page", PAGES, ids=name_in_tests)
def test_no_link_is_broken(page: Path) -> None:
    links = [str(link.attrGet("href")) for link in inline(page, "link_open")]
    links += [str(image.attrGet("src")) for image in inline(page, "image")]
    local = [page.name + link if link.startswith("#") else link for link in links if not re.match(r"\w+:", link)]

    assert [link for link in local if not exists(link, page.parent)] == []


@pytest.mark.integration
def test_every_page_that_the_code_names_exists() -> None:
    missing = {}
    for file in files_in(*SOURCE_FOLDERS, *TEST_FOLDERS):
        if file.suffix in TEXT_SUFFIXES and (pages := missing_pages(file.read_text("utf-8", "replace"))):
            missing[str(file.relative_to(CHECKOUT))] = pages

    assert missing == {}


def test_a_message_with_a_missing_page_would_be_noticed() -> None:
    message = "see docs/README.md#glossary (docs/gone.md), or docs/README.md#gone."

    assert missing_pages(message) == ["docs/gone.md", "docs/README.md#gone"]


def test_the_navigation_of_the_site_has_every_page() -> None:
    pages = [str(path.relative_to(CHECKOUT / "docs")) for path in (CHECKOUT / "docs").rglob("*.md")]
    navigation = (CHECKOUT / "mkdocs.yml").read_text().partition("\nnav:\n")[2]

    assert sorted(re.findall(r"\S+\.md", navigation)) == sorted(pages)
