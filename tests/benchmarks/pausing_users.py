"""A Locust file whose users keep their connections. CLIENT names their class, and PAUSES has the range in seconds."""

import os

import locust


class Visitor(getattr(locust, os.environ["CLIENT"])):
    wait_time = locust.between(*map(float, os.environ["PAUSES"].split()))
    max_retries = 0

    @locust.task
    def visit(self):
        self.client.post("/", data="x")
