import asyncio
import contextlib
import os

import asyncpg
import store
from pgqueuer import PgQueuer
from pgqueuer.db import AsyncpgDriver
from pgqueuer.queries import Queries

DATABASE = "postgresql://shop@broker/shop"


@contextlib.asynccontextmanager
async def connected():
    connection = await asyncpg.connect(DATABASE)
    try:
        yield AsyncpgDriver(connection)
    finally:
        await connection.close()


@contextlib.asynccontextmanager
async def worker():
    async with connected() as driver:
        queuer = PgQueuer(driver)

        @queuer.entrypoint(os.environ.get("ENTRYPOINT", "send_mail"))
        async def send_mail(job):
            await store.async_work(job.payload.decode("ascii"))

        yield queuer


async def send(order):
    async with connected() as driver:
        await Queries(driver).enqueue("send_mail", order.encode("ascii"))


def enqueue(order):
    asyncio.run(send(order))
