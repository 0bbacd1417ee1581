import os
import time

import requests

URL = os.environ["BASE_URL"].rstrip("/")


def test_import_finishes() -> None:
    created = requests.post(f"{URL}/imports", json={"content": "north,1\nsouth,2"})
    assert created.status_code == 202
    for _ in range(30):
        result = requests.get(f"{URL}/imports/{created.json()['id']}").json()
        if result["state"] == "done":
            break
        time.sleep(0.25)
    assert (result["state"], result["lines"]) == ("done", 2)


def test_unknown_import() -> None:
    assert requests.get(f"{URL}/imports/0").status_code == 404
