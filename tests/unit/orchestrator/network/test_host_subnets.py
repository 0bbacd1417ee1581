"""Cluster networks that overlap a node's local subnets."""

from orchestrator.model.network import AttachedNetwork
from orchestrator.network.host_subnets import explain_overlaps

MESH = AttachedNetwork("mesh", "ingress", "10.0.0.0/24", 4096, "10.0.0.2")


def test_overlap_warning_names_the_interface_and_the_fix() -> None:
    assert explain_overlaps([MESH], {"192.168.1.0/24": "eth0", "10.0.0.0/16": "eth1"}) == [
        "network ingress uses the subnet 10.0.0.0/24, but eth1 is on 10.0.0.0/16: this node may not reach machines "
        "there. Recreate the network with another --subnet"
    ]
