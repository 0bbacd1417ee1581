"""The stable hash that makes simulations reproducible."""

from pysyncobj.node import TCPNode

from orchestrator.raft.peer_node import PeerNode


def test_hash_is_the_same_in_every_process() -> None:
    assert hash(PeerNode("10.0.0.1:2378")) == 3446287662


def test_equality_is_by_address() -> None:
    assert PeerNode("10.0.0.1:2378") == PeerNode("10.0.0.1:2378") == TCPNode("10.0.0.1:2378")
    assert PeerNode("10.0.0.1:2378") != PeerNode("10.0.0.2:2378")
    assert PeerNode("10.0.0.1:2378") != "10.0.0.1:2378"
