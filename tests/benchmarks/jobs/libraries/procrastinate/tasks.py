import store
from procrastinate import App, PsycopgConnector

app = App(connector=PsycopgConnector(conninfo="postgresql://shop@broker/shop"))


@app.task
def send_mail(order):
    store.work(order)


def enqueue(order):
    send_mail.defer(order=order)
