import os

import requests

URL = os.environ["BASE_URL"].rstrip("/")


def test_create_product() -> None:
    created = requests.post(f"{URL}/products", json={"name": "Teapot"})
    assert created.status_code == 201
    assert requests.get(f"{URL}/products/{created.json()['id']}").json()["name"] == "Teapot"
