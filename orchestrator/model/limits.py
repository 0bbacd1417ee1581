"""Message size limits in bytes, which bound the memory that a peer can consume."""

MAX_API_BODY_BYTES = 4 * 2**20
"""Limit for a Docker API request, whether forwarded or not. It equals swarmkit's gRPC limit."""
MAX_JOIN_BYTES = 64 * 2**10
"""Limit for a join request, which includes the node's description."""
MAX_AGENT_MESSAGE_BYTES = 16 * 2**20
"""Limit for an agent's session message. The largest is the first, which has the statuses of all its tasks."""
MAX_MANAGER_MESSAGE_BYTES = 128 * 2**20
"""Limit for a manager's session message: all tasks of a node, and the secrets and configs of those yet to start."""
MAX_FILES_BYTES = 32 * 2**20
"""Limit for the secrets and configs in one message. The remainder is sent once these have been used."""
