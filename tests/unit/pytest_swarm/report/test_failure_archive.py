"""The contents of a failure archive, and how it reports what could not be collected."""

from __future__ import annotations

import json
import tarfile
import threading
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from pytest_swarm.analysis.phases import Operation
from pytest_swarm.report import failure_archive
from pytest_swarm.report.failure_archive import cut_to_size, digest, write_failure_archive

LEADING = {
    "leads": True,
    "leader": "10.0.0.1:2378",
    "term": 4,
    "first_index": 2,
    "last_index": 90,
    "applied_index": 88,
    "peers": [
        {"address": "10.0.0.2:2378", "connected": True, "answered": True, "match_index": 90},
        {"address": "10.0.0.3:2378", "connected": True, "answered": False, "match_index": 17},
    ],
}


class FakeApi:
    """Answers each path with itself, the consensus as a leader's."""

    base_url = "http://node"

    def get(self, url: str, timeout: float) -> Any:
        path = url.removeprefix(self.base_url)
        text = json.dumps({"consensus": LEADING}) if path == "/debug/swarm" else path
        return SimpleNamespace(ok=path != "/info", status_code=503, text=text)


class FakeContainer:
    def logs(self, **_: object) -> bytes:
        return b"first line\n" * 20 + b"last line\n"

    def exec_run(self, command: list[str]) -> tuple[int, bytes]:
        return 0, command[-1].encode()


def fake_cluster(*, engine: str = "orchestrator", down: bool = False) -> Any:
    api = FakeApi()
    node = SimpleNamespace(name="n1", is_down=down, container=FakeContainer(), client=SimpleNamespace(api=api))
    operations = [Operation("n1 killed", 1.0, float("inf"), is_fault=True)]
    return SimpleNamespace(
        nodes=[node],
        engine=SimpleNamespace(name=engine),
        api=api,
        confidential=set(),
        booted_at=1.0,
        operations=operations,
    )


def contents(path: Path) -> dict[str, str]:
    with tarfile.open(path) as archive:
        return {
            member.name.partition("/")[2]: archive.extractfile(member).read().decode()  # type: ignore[union-attr]
            for member in archive.getmembers()
        }


def test_an_archive_has_each_node_s_logs_rules_and_view_and_the_swarm_s(tmp_path: Path) -> None:
    archive = write_failure_archive(fake_cluster(), "test_it.py::test_update[a/b]", tmp_path / "failures")

    assert archive.path.parent == tmp_path / "failures"
    assert archive.path.name.startswith("test_it.py_test_update_a_b-")
    assert (
        write_failure_archive(fake_cluster(), "test_it.py::test_update[a_b]", archive.path.parent).path != archive.path
    )
    assert archive.missing == ()
    files = contents(archive.path)
    assert {f"n1/{name}" for name in failure_archive.COMMANDS} <= files.keys()
    assert files["n1/node.log"].endswith("last line\n")
    assert files["n1/info.json"] == "HTTP 503: /info"
    assert files["swarm/tasks.json"] == "/tasks"
    assert files["swarm/events.jsonl"].startswith("/events?since=1&until=")
    assert json.loads(files["swarm/timeline.json"]) == [
        {"name": "n1 killed", "started": 1.0, "finished": None, "is_fault": True}
    ]


def test_an_unreachable_api_is_listed_as_missing(tmp_path: Path) -> None:
    archive = write_failure_archive(fake_cluster(down=True), "test_it", tmp_path)

    assert archive.missing == tuple(
        f"n1/{name}: the node's API is unreachable because of an injected fault"
        for name in ("info.json", "containers.json", "swarm.json")
    )
    files = contents(archive.path)
    assert files["missing.txt"].splitlines() == list(archive.missing)
    assert "n1/node.log" in files


def test_the_debug_endpoint_is_not_requested_from_docker(tmp_path: Path) -> None:
    archive = write_failure_archive(fake_cluster(engine="docker"), "test_it", tmp_path)

    assert "n1/swarm.json" not in contents(archive.path)
    assert archive.missing == ()


def test_a_slow_source_does_not_delay_the_archive(tmp_path: Path) -> None:
    cluster = fake_cluster()
    answer = threading.Event()
    cluster.nodes[0].container.logs = lambda **_: b"late" if answer.wait(10) else b""
    try:
        archive = write_failure_archive(cluster, "test_it", tmp_path, deadline=0.1)
    finally:
        answer.set()

    assert "n1/node.log: timed out after 0.1 s" in archive.missing
    assert "n1/node.log" not in contents(archive.path)


def test_oversized_content_keeps_its_end() -> None:
    assert cut_to_size(b"0123456789", 10) == b"0123456789"
    assert cut_to_size(b"0123456789", 4) == b"[truncated: the first 6 of 10 bytes]\n6789"


def test_the_digest_has_the_raft_status_and_the_last_log_lines() -> None:
    follower = {**LEADING, "leads": False, "leader": ""}
    text = digest(
        {
            "n1/node.log": "\n".join(map(str, range(20))),
            "n1/swarm.json": json.dumps({"consensus": LEADING}),
            "n2/swarm.json": json.dumps({"consensus": follower}),
            "n3/swarm.json": "HTTP 500: no",
            "n4/swarm.json": json.dumps({"consensus": None}),
        }
    )

    assert text.splitlines() == [
        "n1: leads in term 4, log 2-90, applied 88; "
        "peers: 10.0.0.2:2378 connected (responding, match index 90), "
        "10.0.0.3:2378 connected (not responding, match index 17)",
        "n2: follows no leader in term 4, log 2-90, applied 88; "
        "peers: 10.0.0.2:2378 connected, 10.0.0.3:2378 connected",
        "n3: cannot parse the Raft status",
        "n1: last log lines",
        *(f"  {number}" for number in range(12, 20)),
    ]
