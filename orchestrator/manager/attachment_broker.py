"""Queries agents for the standalone containers on their nodes' networks.

The managers know only tasks, so before a network is removed, every node queries its engine for other containers on it.
"""

import asyncio
from collections.abc import Awaitable, Callable, Mapping

from orchestrator.model.errors import Unavailable
from orchestrator.model.session import ManagerMessage, StandaloneContainersRequest, StandaloneContainersResponse

RESPONSE_TIMEOUT_S = 5.0
"""The agent queries its engine, which may be busy."""
SEND_INTERVAL_S = 0.1
"""Retry interval while the node has no session."""


class AttachmentBroker:
    """Matches agents' responses to pending requests.

    `send` sends a message on a node's session, and returns False if the node has none.
    """

    def __init__(self, send: Callable[[str, ManagerMessage], Awaitable[bool]]) -> None:
        self._send = send
        self._pending: dict[int, tuple[str, asyncio.Future[Mapping[str, str]]]] = {}
        """By request id: the node id, and the future for its response."""
        self._last_request_id = 0

    async def query(self, node_id: str) -> Mapping[str, str]:
        """Map each network with standalone containers on the node to one container's name. Raises `Unavailable`."""
        self._last_request_id += 1
        request_id = self._last_request_id
        response: asyncio.Future[Mapping[str, str]] = asyncio.get_running_loop().create_future()
        self._pending[request_id] = (node_id, response)
        try:
            async with asyncio.timeout(RESPONSE_TIMEOUT_S):
                # After a leader change, the agent has to reopen its session first.
                while not await self._send(node_id, StandaloneContainersRequest(request_id)):
                    await asyncio.sleep(SEND_INTERVAL_S)
                return await response
        except TimeoutError:
            raise Unavailable(f"node {node_id} did not report which containers are on its networks") from None
        finally:
            del self._pending[request_id]

    def deliver(self, node_id: str, attached: StandaloneContainersResponse) -> None:
        """Deliver a node's response; drop it if the request is no longer pending."""
        queried_node, response = self._pending.get(attached.request_id, ("", None))
        if response is not None and queried_node == node_id and not response.done():
            response.set_result(dict(attached.containers))
