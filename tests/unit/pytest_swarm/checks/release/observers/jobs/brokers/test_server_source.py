"""How the probe reads a server's tables, given its catalog. The cluster tests run its SQL."""

import json
from unittest.mock import Mock

import pytest

from pytest_swarm.checks.release.observers.jobs.brokers.probe import table_sources
from pytest_swarm.checks.release.observers.jobs.brokers.probe.table_poller import Poller
from pytest_swarm.checks.release.observers.jobs.brokers.probe.table_sources import ServerSource


def column(table, *, key_position=1, is_integer=False, schema="app"):
    return json.dumps([schema, table, table, "id", key_position, is_integer])


@pytest.fixture
def read(monkeypatch):
    """Read a scripted server, each of whose tables has these keys."""

    def read(catalog, keys):
        def respond(_, queries):
            lines = []
            for number, query in enumerate(queries):
                if "information_schema" in query:
                    lines += catalog
                elif "UNION ALL" in query:
                    limit = int(query.partition(" LIMIT ")[2].partition(")")[0])
                    lines += [*(f"{key},{key.encode().hex()}" for key in keys[:limit]), "."]
                elif "count(*)" in query:
                    lines.append(f"{number},{len(keys)}")
            return lines

        monkeypatch.setattr(table_sources.subprocess, "Popen", lambda *_, **__: None)
        monkeypatch.setattr(ServerSource, "_lines", respond)
        monkeypatch.setattr(table_sources, "_WHOLE_ROWS", 500)
        readings = ServerSource({"dialect": "mysql", "command": [], "environment": {}}).read(None)
        return {name: (len(reading.rows), reading.has_newest) for name, reading in readings.items()}

    return read


MANY = [str(number) for number in range(300)]


def test_tables_without_a_counter_are_read_whole_while_the_rows_allow(read):
    catalog = [column("counted", is_integer=True), column("first"), column("second")]

    assert read(catalog, MANY) == {"counted": (200, True), "first": (300, True), "second": (200, False)}


@pytest.mark.parametrize(("keys", "expected"), [(MANY, (300, True)), (["a", "a"], (0, False)), (2 * MANY, (0, False))])
def test_a_table_without_a_key_needs_a_distinct_first_column(read, keys, expected):
    assert read([column("jobs", key_position=None)], keys) == {"jobs": expected}


def test_tables_with_one_name_are_told_apart_by_their_databases(read):
    catalog = [column("jobs"), column("jobs", schema="testing"), column("users")]

    assert list(read(catalog, ["a"])) == ["app.jobs", "testing.jobs", "users"]


@pytest.mark.parametrize(("container", "clients"), [("same", 1), ("replaced", 2)])
def test_a_period_finds_new_tables_and_keeps_the_client_of_the_same_container(monkeypatch, container, clients):
    catalog = []
    start = Mock()
    monkeypatch.setattr(table_sources.subprocess, "Popen", start)
    monkeypatch.setattr(ServerSource, "_values", lambda _, queries: dict.fromkeys(queries, "0"))
    monkeypatch.setattr(ServerSource, "_lines", lambda _, queries: catalog if "_schema" in queries[0] else ["."])
    source = {"dialect": "mysql", "command": ["same"], "environment": {}}
    poller = Poller({"source": source})
    assert poller.report({})["tables"] == {}
    catalog.append(column("jobs"))

    report = poller.report({"source": source | {"command": [container]}})

    assert (list(report["tables"]), start.call_count) == (["jobs"], clients)
