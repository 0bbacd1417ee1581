import os

import requests

URL = os.environ["BASE_URL"].rstrip("/")


def test_create_agent() -> None:
    created = requests.post(f"{URL}/agents", json={"name": "triage"})
    assert created.status_code == 201
    assert requests.get(f"{URL}/agents/{created.json()['id']}").json()["name"] == "triage"


def test_unknown_agent() -> None:
    assert requests.get(f"{URL}/agents/0").status_code == 404
