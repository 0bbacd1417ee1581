from locust import HttpUser, between, task


class Customer(HttpUser):
    host = "http://localhost:8080"
    wait_time = between(0.4, 0.8)

    @task(3)
    def home(self):
        self.client.get("/")

    @task
    def order(self):
        self.client.post("/orders")
