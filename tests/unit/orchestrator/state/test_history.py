"""A replica's history of recent changes."""

from orchestrator.model.files import ConfigObject, Secret
from orchestrator.state.actions import CreateConfig, CreateSecret, RemoveConfig, RemoveSecret
from tests.support.builders import Scene


def test_the_history_omits_secret_and_config_payloads() -> None:
    """A thousand payloads could take a gigabyte."""
    scene = Scene([])
    scene.apply(CreateConfig(ConfigObject("c", "notice", b"beware of the dog")))
    scene.apply(CreateSecret(Secret("s", "key", b"sealed")))
    assert scene.state.configs["c"].data == b"beware of the dog"
    scene.apply(RemoveConfig("c"), RemoveSecret("s"))

    files = [item for change in scene.state.history for item in (change.before, change.after) if item is not None]

    assert sorted(file.name for file in files) == ["key", "key", "notice", "notice"]
    assert {file.data if isinstance(file, ConfigObject) else file.sealed for file in files} == {b""}
