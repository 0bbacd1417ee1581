import os

import requests

URL = os.environ["BASE_URL"].rstrip("/")


def net_amount(**payment: object) -> int:
    created = requests.post(f"{URL}/payments", json=payment)
    assert created.status_code == 201
    shown = requests.get(f"{URL}/payments/{created.json()['id']}")
    assert shown.status_code == 200
    return shown.json()["net"]


def test_plain_payment() -> None:
    assert net_amount(amount=1000) == 1000


def test_split_payment() -> None:
    assert net_amount(amount=1000, split={"account": "platform", "fee": 50}) == 950
