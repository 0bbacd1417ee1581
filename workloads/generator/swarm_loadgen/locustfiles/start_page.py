"""Stands in for the Locust file of a stack's built-in load, so that the sweeps can crawl from that load's page."""

import os

from locust import HttpUser, task


class generated(HttpUser):
    @task
    def start_page(self) -> None:
        origin = "/".join(str(self.host).split("/")[:3])
        self.client.get(origin + os.environ["START_PAGE"], name=os.environ["START_PAGE_NAME"], verify=False)
