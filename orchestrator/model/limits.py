"""Message size limits in bytes, which bound the memory that a peer can consume."""

MAX_API_BODY_BYTES = 4 * 2**20
"""Of a request to the Docker API, forwarded or not. The limit of swarmkit's gRPC."""
MAX_JOIN_BYTES = 64 * 2**10
"""Of a request to join, which includes the node's description."""
MAX_AGENT_MESSAGE_BYTES = 16 * 2**20
"""Of an agent's message in its session. The longest is the first, with the statuses of all its tasks."""
MAX_MANAGER_MESSAGE_BYTES = 128 * 2**20
"""Of a manager's message in a session: all tasks of a node, and the files for those that it is to start."""
MAX_FILES_BYTES = 32 * 2**20
"""Of the secrets and configs in one message. The rest follows when these have been used."""
