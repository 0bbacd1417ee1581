import asyncio
import functools

import store
from arq.connections import RedisSettings, create_pool

runner = asyncio.Runner()


async def send_mail(context, order):
    await store.async_work(order)


class WorkerSettings:
    functions = (send_mail,)
    redis_settings = RedisSettings("broker")
    job_completion_wait = 25


@functools.cache
def pool():
    return runner.run(create_pool(WorkerSettings.redis_settings))


def enqueue(order):
    runner.run(pool().enqueue_job("send_mail", order))
