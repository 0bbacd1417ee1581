import asyncio

import store
from saq import Queue

runner = asyncio.Runner()
queue = Queue.from_url("redis://broker")


async def send_mail(context, *, order):
    await store.async_work(order)


settings = {"queue": queue, "functions": [send_mail], "shutdown_grace_period_s": 25}


def enqueue(order):
    runner.run(queue.enqueue("send_mail", order=order))
