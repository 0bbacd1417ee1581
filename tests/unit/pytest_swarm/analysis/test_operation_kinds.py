"""An operation's name is derived from its kind, its subject and its outcome."""

import dataclasses

import msgspec
import pytest

from pytest_swarm.analysis.operation_kinds import OperationKind, OperationOutcome
from pytest_swarm.analysis.phases import Operation

NAMES = [
    ("update", OperationKind.UPDATE, None, False),
    ("failed update", OperationKind.UPDATE, None, True),
    ("failed rollback", OperationKind.ROLLBACK, None, True),
    ("migration", OperationKind.MIGRATION, None, False),
    ("restore", OperationKind.RESTORE, None, False),
    ("undo", OperationKind.UNDO, None, True),
    ("network change", OperationKind.NETWORK_CHANGE, None, False),
    ("failed scale 2 to 3", OperationKind.SCALE, "2 to 3", True),
    ("drain n2", OperationKind.DRAIN, "n2", False),
    ("drain n2 killed", OperationKind.FAULT, "drain n2 killed", False),
    ("docker service update", OperationKind.OTHER, "docker service update", False),
]


@pytest.mark.parametrize(("name", "kind", "subject", "has_failed"), NAMES)
def test_an_operation_equals_the_one_that_an_older_recording_names(name, kind, subject, has_failed):
    operation = Operation.of(kind, 1.0, 2.0, subject=subject, has_failed=has_failed)
    is_fault = kind is OperationKind.FAULT
    recorded = {"name": name, "started": 1.0, "finished": 2.0, "has_failed": has_failed, "is_fault": is_fault}

    assert operation.name == name
    assert msgspec.convert(recorded, Operation) == operation
    assert Operation(name, 1.0, 2.0, (), (), has_failed, is_fault) == operation


@pytest.mark.parametrize("kind", OperationKind)
def test_a_recording_keeps_the_kind_and_the_subject(kind):
    operation = Operation.of(kind, 1.0, 2.0, subject="n2", has_failed=True)
    read = msgspec.convert(msgspec.to_builtins(operation), Operation)

    assert (read.kind, read.subject) == (kind, "n2")


def test_a_copy_with_another_name_has_the_kind_of_that_name():
    drain = dataclasses.replace(Operation.of(OperationKind.UPDATE, 1.0, 2.0), name="drain n2")

    assert (drain.kind, drain.subject) == (OperationKind.DRAIN, "n2")


def test_a_failure_outweighs_being_superseded():
    update = Operation.of(OperationKind.UPDATE, 1.0, 2.0)
    superseded = dataclasses.replace(update, is_superseded=True)

    assert update.outcome is OperationOutcome.COMPLETED
    assert superseded.outcome is OperationOutcome.SUPERSEDED
    assert dataclasses.replace(superseded, has_failed=True).outcome is OperationOutcome.FAILED
