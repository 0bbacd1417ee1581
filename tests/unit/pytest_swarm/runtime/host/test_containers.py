"""testcontainers uses our connection, needs no registry, and keeps its settings for the user's own containers."""

import os
import subprocess
import sys
from unittest.mock import MagicMock

import pytest
import testcontainers.core.container
from testcontainers.core.config import testcontainers_config
from testcontainers.core.labels import LABEL_SESSION_ID, LABEL_TESTCONTAINERS

from pytest_swarm.runtime.host.containers import create_network, define_container, without_reaper


@pytest.fixture
def host(monkeypatch):
    """An engine, for a user whose testcontainers has another one, a mirror, a registry login and Ryuk."""
    monkeypatch.delenv("DOCKER_HOST", raising=False)
    monkeypatch.setattr(testcontainers_config, "tc_properties", {"tc.host": "tcp://127.0.0.1:1"})
    monkeypatch.setattr(testcontainers_config, "hub_image_name_prefix", "127.0.0.1:1/")
    monkeypatch.setattr(testcontainers_config, "_docker_auth_config", '{"auths": {"127.0.0.1:1": {"auth": "YTpi"}}}')
    monkeypatch.setattr(testcontainers_config, "_ryuk_disabled", False)
    monkeypatch.setattr(testcontainers.core.container.Reaper, "get_instance", lambda: pytest.fail("Ryuk started"))
    return MagicMock()


def test_the_resources_are_on_our_engine_with_our_labels_and_hidden_from_ryuk(host):
    create_network(host, "cluster", labels={"owner": "us"})
    with without_reaper("node:1"):
        define_container(host, "node:1").with_kwargs(labels={"owner": "us"}, network="cluster").start()

    for created, name in ((host.networks.create.call_args, "cluster"), (host.containers.create.call_args, "node:1")):
        assert created.args == (name,)
        assert created.kwargs["labels"].keys() >= {"owner", LABEL_TESTCONTAINERS}
        assert LABEL_SESSION_ID not in created.kwargs["labels"]
    assert not host.login.called


def test_a_failed_start_leaves_the_users_settings_unchanged(host):
    def settings():
        return testcontainers_config.ryuk_image, testcontainers.core.container.DockerClient, os.getenv("DOCKER_HOST")

    before = settings()
    host.containers.create.side_effect = ConnectionResetError

    with pytest.raises(ConnectionResetError), without_reaper("node:1"):
        define_container(host, "node:1").start()

    assert settings() == before


@pytest.mark.integration
def test_invalid_settings_get_a_message():
    program = "from pytest_swarm.runtime.host.containers import without_reaper; without_reaper('node:1')"
    environment = {**os.environ, "TESTCONTAINERS_CONNECTION_MODE": "fast"}

    result = subprocess.run([sys.executable, "-c", program], env=environment, capture_output=True, text=True)

    assert "ExpectedError: testcontainers cannot read its settings (" in result.stderr
