"""The log on a manager's disk is unreadable without the managers' key."""

import asyncio
from pathlib import Path

import pytest

from orchestrator.manager import secret_vault
from orchestrator.model.cluster import Cluster
from orchestrator.raft.entry_cipher import EntryCipher
from orchestrator.raft.node import RaftStore
from orchestrator.state.actions import CreateCluster
from tests.support.reserved_port import reserved_port
from tests.unit.orchestrator.raft.group import TIMING, force_snapshot, peer_tls, until

KEY = secret_vault.new_key()


def test_wrong_key_cannot_decrypt() -> None:
    sealed = EntryCipher(KEY).seal(b"batch")
    assert EntryCipher(KEY).open(sealed) == b"batch"
    with pytest.raises(ValueError, match="cannot be decrypted with its key"):
        EntryCipher(secret_vault.new_key()).open(sealed)


@pytest.mark.integration
def test_journal_and_snapshot_contain_no_plaintext(tmp_path: Path) -> None:
    async def scenario(port: int) -> None:
        store = RaftStore("127.0.0.1", tmp_path, peer_tls(1), port=port, timing=TIMING, log_key=KEY)
        store.start()
        await until(store, lambda: store.is_leader)
        await store.propose((CreateCluster(Cluster("c", worker_token="SWMTKN-in-the-log")),))
        force_snapshot(store)
        async with asyncio.timeout(5):
            while not (tmp_path / "dump").exists():
                await asyncio.sleep(0.01)
        await store.close()
        again = RaftStore("127.0.0.1", tmp_path, peer_tls(1), port=port, timing=TIMING, log_key=KEY)
        again.start()
        await until(again, lambda: again.is_leader)
        assert again.state.cluster is not None
        assert again.state.cluster.worker_token == "SWMTKN-in-the-log"
        await again.close()

    with reserved_port() as port:
        asyncio.run(scenario(port))
    files = [path for path in tmp_path.rglob("*") if path.is_file()]
    assert files
    for path in files:
        assert b"SWMTKN" not in path.read_bytes(), path
