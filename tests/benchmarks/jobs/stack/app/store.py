"""The application's database, and the work of a job."""

import asyncio
import os
import time

import redis
import redis.asyncio

SECONDS = float(os.environ["JOB_SECONDS"])
database = redis.Redis("store")
async_database = redis.asyncio.Redis(host="store")


def record(event, order):
    database.hset(event, order, time.time())


def work(order):
    record("started", order)
    time.sleep(SECONDS)
    record("ended", order)


async def async_work(order):
    await async_database.hset("started", order, time.time())
    await asyncio.sleep(SECONDS)
    await async_database.hset("ended", order, time.time())
