"""With `-p tests.limited_kernel.plugin`, the nodes' kernel seems to lack nftables' bridge family, numgen and fib."""

from pathlib import Path

import pytest

NFT = Path(__file__).parent / "nft"
NFT_IN_NODE = "/usr/local/sbin/nft"


def pytest_configure(config: pytest.Config) -> None:
    from pytest_swarm.cluster.images import node

    files = node._source_files() | {NFT_IN_NODE[1:]: NFT}
    patch = pytest.MonkeyPatch()
    patch.setattr(node, "_source_files", lambda: files)
    config.add_cleanup(patch.undo)
