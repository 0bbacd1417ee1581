import os
import uuid

import requests

URL = os.environ["BASE_URL"].rstrip("/")


def claim(handle: str, name: str) -> int:
    response = requests.post(f"{URL}/identities", json={"source": "chat", "handle": handle, "name": name})
    assert response.status_code == 200
    return response.json()["id"]


def test_claim() -> None:
    identity = claim(uuid.uuid4().hex, "Support")
    assert requests.get(f"{URL}/identities/{identity}").json()["name"] == "Support"


def test_second_claim_renames() -> None:
    handle = uuid.uuid4().hex
    identity = claim(handle, "Support")
    assert claim(handle, "Sales") == identity
    assert requests.get(f"{URL}/identities/{identity}").json()["name"] == "Sales"
