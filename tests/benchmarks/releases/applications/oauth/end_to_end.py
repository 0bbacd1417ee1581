"""End-to-end tests of the API at BASE_URL."""

import os

import requests

BACKEND, MOBILE = ("backend", "client-secret"), ("mobile", "client-secret")


def get(path, token=None):
    headers = {"Authorization": f"Bearer {token['access_token']}"} if token else {}
    return requests.get(os.environ["BASE_URL"].rstrip("/") + path, headers=headers, timeout=30)


def post(path, client, **form):
    return requests.post(os.environ["BASE_URL"].rstrip("/") + path, form, auth=client, timeout=30)


def log_in(password="correct-horse"):
    return post("/o/token/", MOBILE, grant_type="password", username="ann", password=password)


def test_the_index_lists_the_endpoints():
    assert "token" in get("/").json()


def test_a_backend_uses_its_own_token():
    token = post("/o/token/", BACKEND, grant_type="client_credentials").json()
    assert get("/api/me", token).json() == {"user": None}


def test_a_user_logs_in():
    assert get("/api/me", log_in().json()).json() == {"user": "ann"}


def test_a_wrong_password_is_rejected():
    assert log_in("wrong").status_code == 400


def test_the_api_needs_a_token():
    assert get("/api/me").status_code == 403


def test_a_token_is_refreshed():
    token = post("/o/token/", MOBILE, grant_type="refresh_token", refresh_token=log_in().json()["refresh_token"])
    assert get("/api/me", token.json()).status_code == 200


def test_a_token_is_introspected():
    assert post("/o/introspect/", BACKEND, token=log_in().json()["access_token"]).json()["username"] == "ann"


def test_a_revoked_token_is_rejected():
    token = log_in().json()
    assert post("/o/revoke_token/", MOBILE, token=token["access_token"]).status_code == 200
    assert get("/api/me", token).status_code == 403
