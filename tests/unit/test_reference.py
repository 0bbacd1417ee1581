"""docs/reference.md is up to date, and omits no public name."""

from __future__ import annotations

import inspect
import re

import pytest

import pytest_swarm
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
