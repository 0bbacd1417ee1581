"""The lines of a node's engine log that show Docker's decisions, and when the balancer applied them. Pure.

Docker's are debug lines, and no stable interface: tests/cluster/test_stand_in.py checks each version of the nodes.
"""

ENGINE_LOG = "/var/log/dockerd.log"
DECISION = (
    "rmServiceBinding from [A-Za-z]+ START|addServiceBinding from handleEpTableEvent START|addServiceInfoToCluster END"
)
"""Docker has added a task to its endpoint table, or has withdrawn or removed one. It would now change IPVS."""
CHANGED_ENDPOINT = rf"(?:{DECISION}) for \S+ (\w+)"
ENDPOINT_AND_NETWORK = r"ServiceBinding from \w+ START for \S+ (\w+) \S+ nid:(\w+)"
ENGINE_START = "API listen on"
APPLIED = "balancer applied"
"""Followed by two times: when the balancer began to read the log, and when the kernel had the decisions in it."""
