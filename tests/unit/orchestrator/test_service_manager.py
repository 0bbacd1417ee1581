"""Distinguishing a machine shutdown from a stop of `swarmd`, by querying systemd."""

import asyncio
from pathlib import Path

import pytest

from orchestrator import service_manager
from orchestrator.service_manager import is_machine_shutting_down

SOCKET = "/run/systemd/notify"


@pytest.mark.integration
@pytest.mark.parametrize(
    ("systemctl", "expected"),
    [
        ("echo stopping; exit 1", True),
        ("echo running", False),
        ("echo degraded; exit 1", False),
        ("exec sleep 30", False),
        (None, False),
    ],
)
def test_only_a_shutdown_counts(
    systemctl: str | None, expected: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(service_manager, "SYSTEMCTL_TIMEOUT_S", 5.0 if expected else 1.0)
    monkeypatch.setenv("PATH", f"{tmp_path}:/usr/bin:/bin" if systemctl else str(tmp_path))
    if systemctl:
        program = tmp_path / "systemctl"
        program.write_text(f'#!/bin/sh\n[ "$*" = is-system-running ] || exit 2\n{systemctl}\n')
        program.chmod(0o755)
    assert asyncio.run(is_machine_shutting_down(SOCKET)) is expected


def test_systemctl_is_not_run_without_a_service_manager(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(asyncio, "create_subprocess_exec", None)
    assert asyncio.run(is_machine_shutting_down("")) is False
