"""No manager is given a change that it does not understand."""

from pathlib import Path

import pytest

from orchestrator.model.errors import FailedPrecondition, OutOfSequence
from orchestrator.model.replacing import replace
from orchestrator.model.service import ServiceMode
from orchestrator.state.actions import CreateService, RaiseLevel, RemoveService
from orchestrator.state.codec import decode_batch, decode_state, encode_state
from orchestrator.state.levels import FIRST_LEVEL, LEVEL, SINCE, NotUnderstood, refuse_newer
from tests.builders import Scene, a_node, a_service, a_spec
from tests.unit.state.stored_names import stored_names

FIRST_NAMES = Path(__file__).with_name("first_level.txt")
"""Written by `stored_names.py` with the code of 71513b5: what a manager understands that does not say its level."""

WHAT_TO_DO = (
    "Managers of earlier versions would lose what was added to the stored state. Name it in SINCE in "
    "orchestrator/state/levels.py with the next level, raise LEVEL to it, and use it only from that level on."
)


def test_all_that_was_added_to_the_stored_state_has_a_level() -> None:
    first, present = set(FIRST_NAMES.read_text(encoding="utf-8").split()), stored_names()
    added = {name for name in present - first if name in SINCE or name.partition(".")[0] not in SINCE}
    assert sorted(added - SINCE.keys()) == [], WHAT_TO_DO
    assert sorted(SINCE.keys() - added) == [], "SINCE in orchestrator/state/levels.py names what is not stored."
    assert sorted(first - present) == [], "Stored data has these names: they must stay."
    assert max(SINCE.values()) == LEVEL
    assert min(SINCE.values()) > FIRST_LEVEL


@pytest.mark.parametrize("newer", ["CreateService", "ServiceSpec.replicas", "ServiceMode=global"])
def test_what_some_manager_does_not_know_is_refused(newer: str) -> None:
    spec = replace(a_spec(replicas=3), mode=ServiceMode.GLOBAL)
    with pytest.raises(FailedPrecondition, match=f"upgrade all managers first: some do not support {newer} yet"):
        refuse_newer([CreateService(a_service(spec))], 2, {newer: 3})
    refuse_newer([CreateService(a_service(spec))], 3, {newer: 3})
    refuse_newer([CreateService(a_service(a_spec(replicas=None))), RemoveService("a")], 2, {"ServiceSpec.replicas": 3})


def test_the_level_never_falls() -> None:
    scene = Scene([a_node("n1")])
    scene.state.level = FIRST_LEVEL
    scene.apply(RaiseLevel(LEVEL))
    for level in (FIRST_LEVEL, LEVEL):
        with pytest.raises(OutOfSequence):
            scene.apply(RaiseLevel(level))
    assert decode_state(encode_state(scene.state)).level == LEVEL


def test_managers_with_the_same_state_have_the_same_digest_from_a_new_level_on() -> None:
    """Those of two versions may have hashed different fields before."""
    scenes = [Scene([a_node("n1")]) for _ in range(2)]
    scenes[1].state.digest = "of another version"
    for scene in scenes:
        scene.state.level = FIRST_LEVEL
        scene.apply(RaiseLevel(LEVEL))
    assert scenes[0].state.digest == scenes[1].state.digest
    scenes[1].create(a_spec())
    assert scenes[0].state.digest != scenes[1].state.digest


def test_what_a_later_version_wrote_is_named() -> None:
    scene = Scene([a_node("n1")])
    with pytest.raises(NotUnderstood, match=rf"changes of level {LEVEL + 1} \(it supports levels up to {LEVEL}\)"):
        scene.apply(RaiseLevel(LEVEL + 1))
    assert scene.state.level <= LEVEL
    with pytest.raises(NotUnderstood, match="the change Teleport"):
        decode_batch(b'{"at": 1.0, "actions": [["Teleport", {}]]}')
    with pytest.raises(NotUnderstood, match="a change SetNodeState: Invalid enum value 'asleep'"):
        decode_batch(b'{"at": 1.0, "actions": [["SetNodeState", {"node_id": "n1", "state": "asleep"}]]}')
    scene.state.level = LEVEL + 1
    with pytest.raises(NotUnderstood):
        decode_state(encode_state(scene.state))
