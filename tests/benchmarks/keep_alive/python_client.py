"""One user of a Python library: `python_client.py LIBRARY URL BURST PAUSE`. `users.py` describes the arguments."""

import random
import sys
import time

TIMEOUT = 30


def http_user(url):
    import locust

    class User(locust.HttpUser):
        host = url

    return locust_sender(User, timeout=TIMEOUT)


def fast_http_user(url):
    import locust

    class User(locust.FastHttpUser):
        host = url
        max_retries = 0
        network_timeout = connection_timeout = TIMEOUT

    return locust_sender(User)


def locust_sender(user_class, **options):
    from locust.env import Environment

    user = user_class(Environment())

    def send():
        response = user.client.post(user.host, data="x", **options)
        return response.status_code or repr(response.error)

    return send


def http_client(url):
    from http.client import HTTPConnection
    from urllib.parse import urlsplit

    connection = HTTPConnection(urlsplit(url).netloc, timeout=TIMEOUT)

    def send():
        try:
            connection.request("POST", "/", b"x")
            with connection.getresponse() as response:
                response.read()
                return response.status
        except Exception:
            connection.close()
            raise

    return send


def aiohttp_session(url):
    import asyncio

    import aiohttp

    async def open_session():
        return aiohttp.ClientSession(timeout=aiohttp.ClientTimeout(TIMEOUT))

    async def post():
        async with session.post(url, data=b"x") as response:
            await response.read()
            return response.status

    loop = asyncio.new_event_loop()
    session = loop.run_until_complete(open_session())
    # The loop also runs during a pause, as in an application, so that it notices a closed connection.
    return lambda: loop.run_until_complete(post()), lambda seconds: loop.run_until_complete(asyncio.sleep(seconds))


LIBRARIES = {
    "HttpUser": lambda url: (http_user(url), time.sleep),
    "FastHttpUser": lambda url: (fast_http_user(url), time.sleep),
    "http.client": lambda url: (http_client(url), time.sleep),
    "aiohttp": aiohttp_session,
}


def main(library, url, burst, pause):
    send, sleep = LIBRARIES[library](url)
    while True:
        for _ in range(int(burst)):
            try:
                outcome = send()
            except Exception as error:  # noqa: BLE001 - each library has its own, and all are losses
                outcome = repr(error)
            print(outcome, flush=True)  # noqa: T201
        if float(pause):
            sleep(random.uniform(0, float(pause)))


if __name__ == "__main__":
    main(*sys.argv[1:])
