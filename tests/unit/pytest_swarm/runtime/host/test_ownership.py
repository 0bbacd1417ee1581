"""Which run owns a container, a network or a folder."""

from __future__ import annotations

import os

import pytest

from pytest_swarm.runtime.host.ownership import Owner


def test_an_owner_round_trips_through_its_label() -> None:
    owner = Owner.current()
    assert Owner.parse(owner.label) == owner
    assert owner.process_id == os.getpid()


def test_a_label_of_an_earlier_version_is_read_and_kept() -> None:
    owner = Owner.parse("0badcafe/12/345/boot")

    assert owner == Owner("0badcafe", 12, 345, "boot")
    assert owner.label == "0badcafe/12/345/boot"


@pytest.mark.parametrize("label", ["", "node", "a/b/c/d", "a/1/2"])
def test_other_labels_are_not_ours(label: str) -> None:
    assert Owner.parse(label) is None
