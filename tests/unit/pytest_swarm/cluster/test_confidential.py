"""Secrets in a service's command line are masked in its output."""

from __future__ import annotations

import pytest

from pytest_swarm.cluster.confidential import OutputFilter


@pytest.mark.parametrize(
    "script",
    [
        "PGPASSWORD=tulipgarden psql -f schema.sql",
        "migrate --password tulipgarden; seed",
        "migrate --password='tulipgarden'&& seed",
        "su app -c 'migrate --password tulipgarden'",
        "echo it's; migrate --password tulipgarden",
    ],
)
def test_a_secret_inside_a_shell_command_is_masked(script: str) -> None:
    redact = OutputFilter({"TaskTemplate": {"ContainerSpec": {"Args": ["sh", "-c", script]}}}, ())

    assert redact("migrate rejected tulipgarden") == "migrate rejected *"
