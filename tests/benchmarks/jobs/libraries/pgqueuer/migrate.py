"""Creates the schema once: `pgq install` fails if it exists."""

import asyncio

from pgqueuer.queries import Queries
from tasks import connected


async def install():
    async with connected() as driver:
        if not await Queries(driver).has_table("pgqueuer"):
            await Queries(driver).install()


asyncio.run(install())
