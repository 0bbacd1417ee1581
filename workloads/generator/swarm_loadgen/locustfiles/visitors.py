"""The benchmark's ordinary Locust file. As a browser does, each user keeps its connection during its pauses."""

from locust import HttpUser, between, task


class Visitor(HttpUser):
    wait_time = between(1, 2)

    @task
    def home(self) -> None:
        self.client.get("/")
