import os

import requests

URL = os.environ["BASE_URL"].rstrip("/")


def test_log_in() -> None:
    browser = requests.Session()
    assert "Welcome, demo" in browser.post(f"{URL}/login", data={"name": "demo", "password": "demo-password"}).text
    assert "Welcome, demo" in browser.get(f"{URL}/account").text


def test_account_needs_a_login() -> None:
    assert requests.get(f"{URL}/account").url.endswith("/login")
