import os

import store
from huey import SqliteHuey

huey = SqliteHuey(os.environ.get("QUEUE", "mails"), filename="/data/huey.db")


@huey.task()
def send_mail(order):
    store.work(order)


def enqueue(order):
    send_mail(order=order)
