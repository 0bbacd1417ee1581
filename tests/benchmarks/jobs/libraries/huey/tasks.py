import store
from huey import RedisHuey

huey = RedisHuey("mails", host="broker")


@huey.task()
def send_mail(order):
    store.work(order)


def enqueue(order):
    send_mail(order=order)
