import os
import uuid

import requests

URL = os.environ["BASE_URL"].rstrip("/")


def test_runs_are_paginated() -> None:
    experiment = uuid.uuid4().hex
    for name in ("first", "second", "third"):
        assert requests.post(f"{URL}/runs", json={"experiment": experiment, "name": name}).status_code == 201
    first = requests.get(f"{URL}/runs", params={"experiment": experiment}).json()
    second = requests.get(f"{URL}/runs", params={"experiment": experiment, "page_token": first["next_page_token"]})
    assert second.status_code == 200
    assert [run["name"] for run in first["runs"] + second.json()["runs"]] == ["first", "second", "third"]


def test_empty_experiment() -> None:
    assert requests.get(f"{URL}/runs", params={"experiment": "empty"}).json()["runs"] == []
