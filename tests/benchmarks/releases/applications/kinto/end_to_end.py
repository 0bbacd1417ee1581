"""End-to-end tests of the API at BASE_URL."""

import os
import uuid

import pytest
import requests

LOGIN = ("ann", "correct-horse")


def send(method, path, status=200, auth=LOGIN, **options):
    url = f"{os.environ['BASE_URL'].rstrip('/')}/v1{path}"
    response = requests.request(method, url, auth=auth, timeout=30, **options)
    assert response.status_code == status, response.text
    return response.json()


@pytest.fixture(scope="module")
def bucket():
    send("PUT", "/accounts/ann", 201, auth=None, json={"data": {"password": LOGIN[1]}})
    return f"/buckets/{send('POST', '/buckets', 201, json={})['data']['id']}"


@pytest.fixture
def records(bucket):
    collection = f"{bucket}/collections/{uuid.uuid4()}"
    send("PUT", collection, 201, json={})
    return f"{collection}/records"


def test_the_index_names_the_user(bucket):
    assert send("GET", "/")["user"]["id"] == "account:ann"


def test_a_bucket_is_private(bucket):
    assert send("GET", "/buckets")["data"]
    send("GET", bucket, 401, auth=None)


def test_a_record_is_created_changed_and_deleted(records):
    record = f"{records}/{send('POST', records, 201, json={'data': {'text': 'a'}})['data']['id']}"
    send("PATCH", record, json={"data": {"text": "b"}})
    assert send("GET", record)["data"]["text"] == "b"
    send("DELETE", record)
    send("GET", record, 404)


def test_a_batch_is_filtered(records):
    batch = [{"method": "POST", "path": records, "body": {"data": {"size": size}}} for size in range(3)]
    send("POST", "/batch", json={"requests": batch})
    assert len(send("GET", records, params={"min_size": 1})["data"]) == 2


def test_a_group_appears_in_the_history(bucket):
    send("POST", f"{bucket}/groups", 201, json={"data": {"members": ["account:ann"]}})
    assert send("GET", f"{bucket}/history")["data"][0]["resource_name"] == "group"
