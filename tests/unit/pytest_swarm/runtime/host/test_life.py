"""An owner counts as dead only if the end of its process can be verified from here."""

from __future__ import annotations

import dataclasses
import os
import subprocess
import sys

import pytest

from pytest_swarm.runtime.host import ownership
from pytest_swarm.runtime.host.ownership import Owner, OwnerState, ProcessView, infer_state, owner_state

OWNER = Owner("0badcafe", 12, 345, "boot", "4026531836")
OLD = dataclasses.replace(OWNER, namespace="")
HERE = ProcessView("boot", "4026531836")


@pytest.mark.parametrize(
    ("owner", "view", "expected"),
    [
        pytest.param(OWNER, dataclasses.replace(HERE, started=345), OwnerState.ALIVE, id="alive"),
        pytest.param(OWNER, HERE, OwnerState.DEAD, id="gone"),
        pytest.param(OWNER, dataclasses.replace(HERE, started=999), OwnerState.DEAD, id="its id was used again"),
        pytest.param(OWNER, dataclasses.replace(HERE, is_hidden=True), OwnerState.UNKNOWN, id="another user's, hidden"),
        pytest.param(OWNER, dataclasses.replace(HERE, boot_id="other"), OwnerState.UNKNOWN, id="another machine's"),
        pytest.param(
            OWNER, dataclasses.replace(HERE, namespace="4026532999"), OwnerState.UNKNOWN, id="another container's"
        ),
        pytest.param(
            dataclasses.replace(OWNER, boot_id=""),
            ProcessView("", "1"),
            OwnerState.UNKNOWN,
            id="a system that is silent",
        ),
        pytest.param(OLD, dataclasses.replace(HERE, started=345), OwnerState.ALIVE, id="old label, alive"),
        pytest.param(OLD, HERE, OwnerState.UNKNOWN, id="old label, not all can be seen"),
        pytest.param(
            OLD,
            dataclasses.replace(HERE, all_started=frozenset({1, 345})),
            OwnerState.UNKNOWN,
            id="old label, other id",
        ),
        pytest.param(OLD, dataclasses.replace(HERE, all_started=frozenset({1})), OwnerState.DEAD, id="old label, gone"),
    ],
)
def test_an_owner_is_dead_only_if_that_is_proved(owner: Owner, view: ProcessView, expected: OwnerState) -> None:
    assert infer_state(owner, view) is expected


@pytest.mark.integration
def test_a_process_is_alive_until_it_has_ended() -> None:
    describe = (
        "from pytest_swarm.runtime.host.ownership import Owner; print(Owner.current().label, flush=True); input()"
    )
    with subprocess.Popen([sys.executable, "-c", describe], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        assert process.stdout is not None
        owner = Owner.parse(process.stdout.readline().decode().strip())
        assert owner is not None
        assert owner_state(owner) is OwnerState.ALIVE
        process.kill()

    assert owner_state(owner) is OwnerState.DEAD


def test_a_process_that_is_hidden_may_be_alive(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ownership, "start_ticks", lambda process_id: None)

    assert owner_state(dataclasses.replace(Owner.current(), process_id=os.getppid())) is OwnerState.UNKNOWN


def test_an_old_label_is_looked_for_among_all_processes() -> None:
    old = dataclasses.replace(Owner.current(), namespace="")

    assert owner_state(old) is OwnerState.ALIVE
    assert owner_state(dataclasses.replace(old, process_id=2**22 + 1)) is OwnerState.UNKNOWN, "it has another id here"
