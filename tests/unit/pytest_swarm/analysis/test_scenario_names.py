"""A test keeps its own name, whatever its parameters and its folders are called."""

from __future__ import annotations

import pytest

from pytest_swarm.analysis.scenario_names import by_itself, folder_name, name_with_file, short_names

ORDERS = "tests/orders/test_rollout.py::test_update"
PAYMENTS = "tests/payments/test_rollout.py::test_update"


@pytest.mark.parametrize(
    ("test", "with_file", "alone"),
    [
        (ORDERS, "test_rollout.py::test_update", "test_update"),
        ("a/t.py::TestShop::test_it[/checkout]", "t.py::TestShop::test_it[/checkout]", "test_it[/checkout]"),
        ("a/t.py::test_it[a::b[c]]", "t.py::test_it[a::b[c]]", "test_it[a::b[c]]"),
        ("no/node", "no/node", "no/node"),
    ],
)
def test_parameters_are_never_cut(test: str, with_file: str, alone: str) -> None:
    assert (name_with_file(test), by_itself(test)) == (with_file, alone)


def test_a_short_name_is_unique() -> None:
    scale = "tests/orders/test_rollout.py::test_scale"

    assert short_names([ORDERS, PAYMENTS, scale, scale]) == {ORDERS: ORDERS, PAYMENTS: PAYMENTS, scale: "test_scale"}
    assert short_names([ORDERS, "a/test_other.py::test_update"])[ORDERS] == "test_rollout.py::test_update"


def test_folders_are_safe_bounded_and_never_shared() -> None:
    tests = [
        ORDERS,
        PAYMENTS,
        f"{ORDERS}[/a]",
        f"{ORDERS}[_a]",
        f"{ORDERS}[..]",
        "..",
        "../..",
        "é",
        "é" * 300,
        ORDERS * 99,
    ]
    names = [folder_name(test) for test in tests]

    assert len(set(names)) == len(tests)
    assert all(0 < len(name) <= 140 and name.isascii() and name[0].isalnum() and "/" not in name for name in names)
    assert names[0].startswith("test_rollout.py_test_update-")
