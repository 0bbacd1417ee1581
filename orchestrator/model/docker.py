"""Docker's names, numbers and messages, each defined once. Clients and engines compare them exactly."""

# Labels ----------------------------------------------------------------------------------------------------

LABEL_NODE_ID = "com.docker.swarm.node.id"
LABEL_SERVICE_ID = "com.docker.swarm.service.id"
LABEL_SERVICE_NAME = "com.docker.swarm.service.name"
LABEL_TASK = "com.docker.swarm.task"
"""The value of this label is always empty."""
LABEL_TASK_ID = "com.docker.swarm.task.id"
"""Set on every task container; the agent finds its containers by this label."""
LABEL_TASK_NAME = "com.docker.swarm.task.name"
LABEL_NETWORK_ID = "com.docker.swarm.network.id"
"""Set on every local bridge network that implements a cluster network."""
LABEL_NETWORK_NAME = "com.docker.swarm.network.name"

# Networks --------------------------------------------------------------------------------------------------

OPTION_BRIDGE_NAME = "com.docker.network.bridge.name"
OPTION_MTU = "com.docker.network.driver.mtu"
OPTION_VNI = "com.docker.network.driver.overlay.vxlanid_list"
OVERLAY_MTU_BYTES = 1450
"""1500 less the 50 bytes of a VXLAN header over IPv4 (RFC 7348, section 5)."""
PREDEFINED_NETWORKS = ("bridge", "host", "none", "default")
"""Network names that every engine reserves."""
RESOLV_CONF = "/etc/resolv.conf"
"""The path of a container's resolver configuration."""

# Error messages --------------------------------------------------------------------------------------------

NOT_IN_SWARM = (
    'This node is not a swarm manager. Use "docker swarm init" or "docker swarm join" to connect this node to swarm '
    "and try again."
)
NOT_A_MANAGER = (
    "This node is not a swarm manager. Worker nodes can't be used to view or modify cluster state. Please run this "
    "command on a manager node or promote the current node to a manager."
)
MANAGER_NOT_READY = (
    "This node is not a swarm manager. Manager is being prepared or has trouble connecting to the cluster."
)
SWARM_LOCKED = (
    'Swarm is encrypted and needs to be unlocked before it can be used. Please use "docker swarm unlock" to unlock it.'
)
ALREADY_IN_SWARM = (
    'This node is already part of a swarm. Use "docker swarm leave" to leave this swarm and join another one.'
)
NO_SWARM = "This node is not part of a swarm"
LAST_MANAGER = "attempting to demote the last manager of the swarm"
LOSS_OF_QUORUM = "can't remove member from the raft: this would result in a loss of quorum"
POOL_OVERLAPS = "Pool overlaps with other one on this address space"
