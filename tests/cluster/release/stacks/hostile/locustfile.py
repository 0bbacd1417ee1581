from locust import HttpUser, between, task

ACCOUNTS = [f"user{number}" for number in range(10)]


class Member(HttpUser):
    host = "http://localhost:8080"
    wait_time = between(1, 2)

    def on_start(self):
        self.client.post("/login", {"name": ACCOUNTS.pop()})

    @task
    def home(self):
        self.client.get("/")

    @task
    def project(self):
        self.client.get("/projects/1")

    @task
    def note(self):
        self.client.post("/notes", {"text": "Milk"})
