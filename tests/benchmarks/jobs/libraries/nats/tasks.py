"""A durable pull consumer of JetStream, with its default of 30 s until a redelivery."""

import asyncio
import os
import signal
import sys

import nats
import orders

PREFIXES = ("order",)
SUBJECT = os.environ.get("SUBJECT", "orders")


async def publish(text):
    connection = await nats.connect("nats://broker")
    await connection.jetstream().add_stream(name="jobs", subjects=["orders", "mails"])
    await connection.jetstream().publish("orders", text.encode())
    await connection.close()


def enqueue(order):
    orders.add("orders", order)
    asyncio.run(publish(f"{PREFIXES[0]} {order}"))


def run(text):
    prefix, order = text.split()
    if prefix in PREFIXES:
        orders.bill(order)


async def work():
    connection = await nats.connect("nats://broker")
    await connection.jetstream().add_stream(name="jobs", subjects=["orders", "mails"])
    jobs = await connection.jetstream().pull_subscribe(SUBJECT, durable=SUBJECT)
    while not stopping:
        try:
            messages = await jobs.fetch(timeout=1)
        except TimeoutError:
            continue
        for message in messages:
            run(message.data.decode())
            await message.ack_sync()
    await connection.close()


if __name__ == "__main__":
    stopping = []
    signal.signal(signal.SIGTERM, lambda *_: stopping.append(True))
    sys.exit(asyncio.run(work()))
