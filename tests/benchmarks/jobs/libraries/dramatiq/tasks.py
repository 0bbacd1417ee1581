import dramatiq
import store
from dramatiq.brokers.redis import RedisBroker

dramatiq.set_broker(RedisBroker(host="broker"))


@dramatiq.actor
def send_mail(order):
    store.work(order)


def enqueue(order):
    send_mail.send(order)
