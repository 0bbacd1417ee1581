import store
from celery import Celery

app = Celery("tasks", broker="redis://broker")


@app.task
def send_mail(order):
    store.work(order)


def enqueue(order):
    send_mail.delay(order)
