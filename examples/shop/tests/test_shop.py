"""Ordinary end-to-end tests of the shop at BASE_URL."""

import os
import time

import requests

BASE_URL = os.environ.get("BASE_URL", "http://127.0.0.1:8080")


def place_order():
    response = requests.post(f"{BASE_URL}/orders", {"item": "Sencha", "address": "1 Main Street"}, timeout=10)
    response.raise_for_status()
    return response


def test_home_page():
    assert "Tea shop" in requests.get(BASE_URL, timeout=10).text


def test_place_order():
    assert "Sencha to 1 Main Street" in place_order().text


def test_order_is_shipped():
    page, deadline = place_order(), time.monotonic() + 10
    while "Status: pending" in page.text and time.monotonic() < deadline:
        time.sleep(0.05)
        page = requests.get(page.url, timeout=10)
    assert "Status: shipped" in page.text
