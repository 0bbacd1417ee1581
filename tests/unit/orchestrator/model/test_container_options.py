"""Parsing and serialization of Docker's volume and security options."""

import pytest

from orchestrator.model.container_options import Privileges, VolumeOptions, read_privileges, read_volume_options


@pytest.mark.parametrize(
    "options",
    [
        VolumeOptions(),
        VolumeOptions(driver="nfs", no_copy=True),
        VolumeOptions((("a", "1"),), "local", (("device", "/x"),), subpath="in/here"),
    ],
)
def test_volume_options_round_trip(options: VolumeOptions) -> None:
    assert read_volume_options(options.to_json()) == options


@pytest.mark.parametrize(
    ("text", "has_one"),
    [
        ('{"CredentialSpec":{"File":"x"}}', True),
        ('{ "CredentialSpec" : {} }', True),
        ('{"CredentialSpec":null,"NoNewPrivileges":false}', False),
        ("", False),
    ],
)
def test_credential_spec_detection_ignores_json_formatting(text: str, *, has_one: bool) -> None:
    assert read_privileges(text) == Privileges(has_credential_spec=has_one)
