"""Querying agents for the standalone containers on their networks."""

import asyncio

from orchestrator.manager.attachment_broker import AttachmentBroker
from orchestrator.model.session import ManagerMessage, StandaloneContainersRequest, StandaloneContainersResponse


def test_a_query_is_retried_until_the_node_has_a_session() -> None:
    async def scenario() -> None:
        sessions = iter((False, False, True))

        async def send(node_id: str, message: ManagerMessage) -> bool:
            has_session = next(sessions)
            if has_session:
                assert isinstance(message, StandaloneContainersRequest)
                broker.deliver(node_id, StandaloneContainersResponse(message.request_id, (("net1", "byhand"),)))
            return has_session

        broker = AttachmentBroker(send)
        assert await broker.query("n1") == {"net1": "byhand"}

    asyncio.run(scenario())
