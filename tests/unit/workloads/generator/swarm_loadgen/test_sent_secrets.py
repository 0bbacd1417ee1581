"""The secrets that a Locust file sends are masked, and its ordinary words are not."""

import json
from pathlib import Path

import pytest

from pytest_swarm.load.secrets_reader import SecretsReader
from swarm_loadgen.masking import Mask
from swarm_loadgen.sent_secrets import Secret, SentSecrets, secrets_of
from tests.unit.workloads.generator.swarm_loadgen.user_file.test_team_files import run


def mask_after(body: bytes, url: str) -> Mask:
    sent = SentSecrets()
    sent.keep(secrets_of({"X-View": "address"}, body, url), "POST /", has_failed=False)
    return Mask(learned=sent.index)


@pytest.mark.parametrize(
    ("body", "url", "secret"),
    [
        (b'{"user": {"password": {"first": "otter"}}}', "/", "otter"),
        (b'{"pin": 4711}', "/", "4711"),
        (b"user=ann&password=otter+swims", "/", "otter swims"),
        (b'--b\r\nContent-Disposition: form-data; name="token"\r\n\r\notter\r\n--b--', "/", "otter"),
        (b'{"p": "Tr0ub4dor&3"}', "/", "Tr0ub4dor&3"),
        (b"", "/pay?api_key=otter", "otter"),
        (b"", "/login?next=%2Fa%3Ftoken%3Dotter", "otter"),
        (b"", "http://web/share/aB3dE5fG", "aB3dE5fG"),
    ],
)
def test_a_secret_is_masked_without_its_name(body: bytes, url: str, secret: str) -> None:
    assert mask_after(body, url)(f"ValueError: bad {secret}") == "ValueError: bad *"


@pytest.mark.parametrize(
    "value", ["open", "created_at", "addressLine2", "Connection refused", "/orders", 5432, "ERROR"]
)
def test_an_ordinary_value_stays_in_a_diagnosis(value: object) -> None:
    line = f"no such column: address; {value}"

    assert mask_after(json.dumps({"status": value}).encode(), "/?sort=address&key=address")(line) == line


def test_an_ordinary_path_in_the_query_of_a_referer_is_no_secret() -> None:
    found = secrets_of({"Referer": "http://web/edit?next=/orders&share=/s/aB3dE5fG"}, b"", "/")

    assert {secret.value for secret in found} == {"/s/aB3dE5fG"}


def test_distinct_values_are_bounded_and_leave_room_for_a_password() -> None:
    sent = SentSecrets()
    for number in range(10_000):
        named = [Secret(f"{name}-{number}", name, True) for name in ("password", "csrf", "nonce", "jwt", "cookie")]
        sent.keep([*named, Secret(f"id-{number}", f"field{number}", False)], "POST /signup", has_failed=False)

    sent.keep([Secret("otter", "password", True)], "POST /login", has_failed=False)
    sent.keep([Secret("heron", "password", True)], "POST /signup", has_failed=True)

    assert sent.values()[-2:] == ["otter", "heron"]
    assert len(sent.values()) < 3000


BUYER = """
class Buyer({base}):
    @task
    def buy(self):
        requests.get(self.host + "/token?secret=Zqplain")
        self.client.get("/login?sort=address&api_key=Zqquery", json=dict(password="Zqbody"))
        self.client.get("/book/Zqhook-pear_x")
        self.client.get("/reset/Zq8f3K29xLm40Qa7Zt")
        with self.client.get("/orders?sort=address", catch_response=True) as response:
            response.failure("no column address for Zqbody")
        end(self)
"""


@pytest.mark.integration
@pytest.mark.parametrize(("base", "workers"), [("HttpUser", 1), ("FastHttpUser", 2)])
def test_a_load_hands_its_secrets_over_and_leaves_none(tmp_path: Path, base: str, workers: int) -> None:
    keywords = {"workers": workers, "users": workers, "expect": {"/book/Zqhook-pear_x": 409}}
    confidential: set[str] = set()

    records, _ = run(tmp_path, BUYER.format(base=base), confidential=["Zqhook-pear_x", "orders"], **keywords)
    SecretsReader(tmp_path, confidential).stop()

    assert {"Zqplain", "Zqquery", "Zqbody", "Zq8f3K29xLm40Qa7Zt"} <= confidential
    assert {record.path for record in records} == {"/login", "/book/*", "/reset/*", "/orders"}
    failures = {record.detail for record in records if record.request_class != "answered"}
    assert failures == {"CatchResponseError: no column address for *"}
    # The shutdown check needs the real URL, and the plugin removes that file.
    with_secrets = {file.name for file in tmp_path.iterdir() if file.is_file() and has_secret(file, confidential)}
    assert with_secrets == {"locustfile.py", "reads.json"}


def has_secret(file: Path, confidential: set[str]) -> bool:
    text = file.read_text()
    return any(secret in text for secret in (*confidential, "Zqhook"))
