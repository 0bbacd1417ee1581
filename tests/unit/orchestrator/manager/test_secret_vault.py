"""Only the vault that encrypted a secret can decrypt it."""

import pytest

from orchestrator.manager.secret_vault import AesGcmVault, new_key
from orchestrator.model.errors import Unavailable


def test_encryption_round_trips_and_is_randomized() -> None:
    vault = AesGcmVault(new_key())
    sealed = vault.seal("id", b"payload")
    assert b"payload" not in sealed
    assert vault.seal("id", b"payload") != sealed
    assert vault.open("id", sealed) == b"payload"


@pytest.mark.parametrize("damage", ["key", "id", "bit", "length"])
def test_tampering_and_wrong_keys_are_rejected(damage: str) -> None:
    vault = AesGcmVault(new_key())
    sealed = vault.seal("id", b"payload")
    if damage == "bit":
        sealed = sealed[:-1] + bytes([sealed[-1] ^ 1])
    if damage == "length":
        sealed = sealed[:-1]
    opener = AesGcmVault(new_key()) if damage == "key" else vault
    with pytest.raises(Unavailable, match="cannot be decrypted"):
        opener.open("other" if damage == "id" else "id", sealed)
