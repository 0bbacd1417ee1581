"""A Locust file with a login, for `booking_server.py`."""

from locust import HttpUser, between, task


class Booker(HttpUser):
    host = "http://localhost:8080"
    wait_time = between(0.1, 0.3)

    def on_start(self) -> None:
        self.client.post("/login")
        self.client.get("/seats")

    @task
    def book(self) -> None:
        self.client.post("/bookings")
