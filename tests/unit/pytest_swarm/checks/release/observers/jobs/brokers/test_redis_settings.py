"""Where the address and the login of a Redis server are found."""

from __future__ import annotations

import pytest

from pytest_swarm.checks.release.observers.jobs.brokers.redis_settings import address, files_named, logins


@pytest.mark.parametrize(
    ("title", "words", "file", "expected"),
    [
        ("redis-server *:7000", [], "port 1", ("127.0.0.1", 7000)),
        ("redis-server 0.0.0.0:7000 [cluster]", [], "", ("127.0.0.1", 7000)),
        ("redis-server 127.0.0.2:7000", [], "", ("127.0.0.2", 7000)),
        ("redis-server", ["redis-server", "--port", "7001"], "port 1", ("127.0.0.1", 7001)),
        ("redis-server", [], "# port 1\ntls-port 2\nport 7002", ("127.0.0.1", 7002)),
        ("redis-server", [], "", ("127.0.0.1", 6379)),
    ],
)
def test_the_address(title: str, words: list[str], file: str, expected: tuple[str, int]) -> None:
    assert address(title, words, [file]) == expected


@pytest.mark.parametrize(
    ("words", "variables", "file", "expected"),
    [
        (["redis-server", "--requirepass", "a b"], {}, "", ("a b",)),
        (["sh", "-c", 'redis-server --requirepass "${WORD}"'], {"WORD": "a b"}, "", ("a b",)),
        ([], {"REDIS_ARGS": "--save 60 1 --requirepass ab"}, "", ("ab",)),
        ([], {"VALKEY_PASSWORD": "ab"}, "", ("ab",)),
        ([], {}, "# requirepass foobared\nrequirepass 'a b'\n", ("a b",)),
        ([], {}, "user default off\nuser ann on >ab ~* +@all\n", ("ann", "ab")),
        ([], {}, "ab\n", ("ab",)),
    ],
)
def test_the_own_login_comes_first(
    words: list[str], variables: dict[str, str], file: str, expected: tuple[str, ...]
) -> None:
    assert logins(words, variables, [file], [{"REDIS_PASSWORD": "other"}])[0] == expected


def test_only_the_redis_logins_of_neighbours_are_tried() -> None:
    neighbour = {"A": "redis://:a%40b@redis/0", "B": "redis://ann:c@redis", "C": "postgres://x:y@db", "DB_PASS": "z"}
    assert logins([], {}, [], [neighbour]) == [("a@b",), ("ann", "c")]


def test_the_files_of_a_server() -> None:
    words = ["sh", "-c", 'redis-server own.conf --requirepass "$(cat /run/secrets/word)"']
    variables = {"REDIS_PASSWORD_FILE": "/etc/word", "HOME": "/root"}
    assert files_named(words, variables) == ["own.conf", "/run/secrets/word", "/etc/word"]
