import uuid
from pathlib import Path

import store
import tasks


def application(request, start_response):
    body = Path("home.txt").read_bytes()
    if (request["REQUEST_METHOD"], request["PATH_INFO"]) == ("POST", "/orders"):
        order = uuid.uuid4().hex
        tasks.enqueue(order)
        store.record("enqueued", order)
        body = b"Thank you\n"
    start_response("200 OK", [("Content-Type", "text/plain"), ("Content-Length", str(len(body)))])
    return [body]
