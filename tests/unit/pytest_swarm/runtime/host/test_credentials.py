"""The credentials that docker-py sends with a build, when some of the user's helpers fail."""

from __future__ import annotations

import base64
import json
from pathlib import Path

import docker
import pytest

from pytest_swarm.runtime.host.credentials import tolerate_failing_helpers

pytestmark = pytest.mark.integration

HELPERS = {
    "working": """echo '{"Username": "user", "Secret": "password"}'""",
    "expired": "echo the login has expired; exit 1",
    "garbled": "echo not JSON",
}


def test_a_failing_helper_is_reported_and_the_others_are_used(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    for name, script in HELPERS.items():
        helper = tmp_path / f"docker-credential-{name}"
        helper.write_text(f"#!/bin/sh\n{script}\n")
        helper.chmod(0o755)
    settings = {"credsStore": "uninstalled", "credHelpers": {f"{name}.example": name for name in HELPERS}}
    (tmp_path / "config.json").write_text(json.dumps(settings))
    monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path))
    monkeypatch.setenv("PATH", str(tmp_path))
    headers: dict[str, bytes] = {}

    with docker.APIClient(f"unix://{tmp_path}/unused", version="1.41") as api:
        tolerate_failing_helpers(api)
        api._set_auth_headers(headers)

    sent = json.loads(base64.urlsafe_b64decode(headers["X-Registry-Config"]))
    assert {registry: login["Password"] for registry, login in sent.items() if login} == {"working.example": "password"}
    assert "docker-credential-uninstalled: it is not installed" in caplog.text
    assert "the login has expired" in caplog.text
