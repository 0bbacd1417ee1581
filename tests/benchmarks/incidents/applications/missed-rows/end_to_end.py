import os
import uuid

import requests

URL = os.environ["BASE_URL"].rstrip("/")


def test_register() -> None:
    name = f"user-{uuid.uuid4().hex[:8]}"
    created = requests.post(f"{URL}/users", json={"name": name})
    assert created.status_code == 201
    assert requests.get(f"{URL}/users/{created.json()['id']}").json()["name"] == name
