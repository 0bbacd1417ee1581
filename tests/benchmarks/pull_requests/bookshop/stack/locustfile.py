import random

from locust import HttpUser, SequentialTaskSet, between, task

WORDS = ["river", "winter", "garden", "night", "island"]


def any_book():
    return random.randint(1, 60)


class Visitor(HttpUser):
    host = "http://localhost:8080"
    weight = 3
    wait_time = between(1, 3)

    @task(5)
    def home(self):
        self.client.get("/")

    @task(8)
    def book(self):
        self.client.get(f"/books/{any_book()}", name="/books/[id]")

    @task(4)
    def search(self):
        self.client.get("/api/books", params={"q": random.choice(WORDS)}, name="/api/books?q=[word]")

    @task(2)
    def browse(self):
        self.client.get("/api/books", params={"page": random.randint(1, 3)}, name="/api/books?page=[n]")

    @task(1)
    def feed(self):
        self.client.get("/feed.xml")


class Purchase(SequentialTaskSet):
    @task
    def add_to_cart(self):
        self.client.post("/api/cart", json={"book_id": any_book(), "quantity": random.randint(1, 2)})

    @task
    def view_cart(self):
        self.client.get("/cart")

    @task
    def check_out(self):
        response = self.client.post("/api/orders", json={"address": "1 Mill Lane"})
        if not response.ok:
            self.interrupt(reschedule=False)
        self.order_id = response.json()["id"]

    @task
    def view_order(self):
        self.client.get(f"/api/orders/{self.order_id}", name="/api/orders/[id]")
        self.interrupt(reschedule=False)


class Customer(HttpUser):
    host = "http://localhost:8080"
    weight = 2
    wait_time = between(1, 2)
    tasks = {Purchase: 5}

    def on_start(self):
        self.client.get("/login")
        self.client.post("/login", {"email": f"reader{random.randint(1, 50)}@example.com", "password": "demo"})

    @task(3)
    def account(self):
        self.client.get("/account")

    @task(2)
    def review(self):
        self.client.post(
            f"/api/books/{any_book()}/reviews",
            json={"stars": random.randint(1, 5), "body": "Read it in one night."},
            name="/api/books/[id]/reviews",
        )
