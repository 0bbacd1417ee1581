import os

import requests

URL = os.environ["BASE_URL"].rstrip("/")


def test_create_note() -> None:
    response = requests.post(f"{URL}/notes", data={"title": "Groceries"})
    assert response.status_code == 200
    assert "Groceries" in response.text
