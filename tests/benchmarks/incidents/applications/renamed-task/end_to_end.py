import os
import uuid

import requests

URL = os.environ["BASE_URL"].rstrip("/")


def test_new_account_is_inactive() -> None:
    created = requests.post(f"{URL}/accounts", json={"email": f"{uuid.uuid4().hex}@example.com"})
    assert created.status_code == 201
    assert requests.get(f"{URL}/accounts/{created.json()['id']}").json()["active"] is False


def test_address_is_unique() -> None:
    account = {"email": f"{uuid.uuid4().hex}@example.com"}
    assert requests.post(f"{URL}/accounts", json=account).status_code == 201
    assert requests.post(f"{URL}/accounts", json=account).status_code == 409
