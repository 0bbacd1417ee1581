"""List responses are complete, and yield to the event loop between batches."""

import asyncio
import json

from orchestrator.api.requests import ITEMS_PER_BATCH, list_response


def test_long_list_does_not_block_the_event_loop() -> None:
    async def scenario() -> None:
        turns = 0

        async def other_task() -> None:
            nonlocal turns
            while True:
                turns += 1
                await asyncio.sleep(0)

        other = asyncio.create_task(other_task())
        response = await list_response(range(10 * ITEMS_PER_BATCH), lambda number: {"Number": number})
        other.cancel()
        assert turns >= 9
        assert json.loads(response.body) == [{"Number": number} for number in range(10 * ITEMS_PER_BATCH)]
        assert (await list_response([], str)).body == b"[]\n"

    asyncio.run(scenario())
