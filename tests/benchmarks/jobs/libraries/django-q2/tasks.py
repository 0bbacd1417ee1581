import store
from django_q.tasks import async_task


def send_mail(order):
    store.work(order)


def enqueue(order):
    async_task("tasks.send_mail", order)
