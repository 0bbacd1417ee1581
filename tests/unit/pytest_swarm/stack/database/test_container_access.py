"""Errors while reading from a container are expected, reported or raised, but never lost."""

from unittest.mock import Mock

import pytest

from pytest_swarm.stack.database.container_access import Container
from pytest_swarm.stack.database.schemas import Schemas


def failing_with(error: Exception) -> Container:
    api = Mock(base_url="", api_version="1.45")
    api.get.side_effect = api.exec_create.side_effect = api.inspect_container.side_effect = error
    return Container("db", api, "1")


def test_only_a_failure_of_the_engine_makes_a_file_unreadable() -> None:
    assert failing_with(ConnectionResetError()).read_text("/password") == ""
    with pytest.raises(KeyError):
        failing_with(KeyError("Idd")).read_text("/password")


def test_a_failure_of_the_engine_becomes_a_note_and_a_mistake_is_raised() -> None:
    schemas = Schemas(lambda: [failing_with(ConnectionResetError("the engine is gone"))], ())
    schemas.read_before()

    assert "the engine is gone" in schemas.unread()["db"]
    with pytest.raises(KeyError):
        Schemas(lambda: [failing_with(KeyError("Idd"))], ()).read_before()
