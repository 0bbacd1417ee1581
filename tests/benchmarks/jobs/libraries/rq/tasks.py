import store
from redis import Redis
from rq import Queue

queue = Queue(connection=Redis("broker"))


def send_mail(order):
    store.work(order)


def enqueue(order):
    queue.enqueue(send_mail, order)
