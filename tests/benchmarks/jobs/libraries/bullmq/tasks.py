import asyncio
import functools
import signal

import store
from bullmq import Queue, Worker

OPTIONS = {"connection": "redis://broker"}
runner = asyncio.Runner()


async def process(job, token):
    handlers = {"send_mail": store.async_work}
    await handlers[job.name](job.data["order"])


@functools.cache
def queue():
    return Queue("mails", OPTIONS)


async def add(order):
    await queue().add("send_mail", {"order": order})


def enqueue(order):
    runner.run(add(order))


async def main():
    stopping = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stopping.set)
    worker = Worker("mails", process, OPTIONS)
    await stopping.wait()
    await worker.close()


if __name__ == "__main__":
    asyncio.run(main())
