"""The encoding of a record's line."""

from __future__ import annotations

import json

import pytest

from swarm_loadgen.record_encoding import json_line


class Milliseconds(float):
    """A user's Locust file may report such a number, as NumPy's are."""


@pytest.mark.parametrize("value", [1798674236.1234567, 1e-7, 'a"\n', "é\u2028", "\ud800", Milliseconds(1.5), None])
def test_any_value_survives_as_one_line_of_ascii(value: object) -> None:
    (line,) = json_line({"value": value}).encode("ascii").splitlines()

    assert json.loads(line) == {"value": value}
