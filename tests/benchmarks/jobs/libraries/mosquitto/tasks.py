"""A persistent session with QoS 1. A second worker takes the session over from the first."""

import contextlib
import queue
import signal

import orders
from paho.mqtt import publish
from paho.mqtt.client import CallbackAPIVersion, Client


def enqueue(order):
    orders.add("orders", order)
    publish.single("orders", order, qos=1, hostname="broker")


def work():
    stopping = []
    signal.signal(signal.SIGTERM, lambda *_: stopping.append(True))
    messages = queue.Queue()
    client = Client(CallbackAPIVersion.VERSION2, "worker", clean_session=False, manual_ack=True)
    client.on_connect = lambda *_: client.subscribe("orders", qos=1)
    client.on_message = lambda *arguments: messages.put(arguments[-1])
    client.connect_async("broker")
    client.loop_start()
    while not stopping:
        with contextlib.suppress(queue.Empty):
            message = messages.get(timeout=0.2)
            orders.bill(message.payload.decode())
            client.ack(message.mid, message.qos)
    client.disconnect()
    client.loop_stop()


if __name__ == "__main__":
    work()
