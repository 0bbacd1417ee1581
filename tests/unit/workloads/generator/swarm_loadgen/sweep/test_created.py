"""A real Locust process reads the records of its load back from another server."""

import itertools
import json

import pytest

from tests.support.until import wait_until
from tests.unit.workloads.generator.swarm_loadgen.sweep.swept_site import Handler, running, serving

pytestmark = pytest.mark.integration

CREATES = """
    @task
    def create(self):
        self.client.post("/notes", json={})
"""


class Notes(Handler):
    """It has no list. Its twin has lost the third note, and the file of the fourth."""

    numbers = itertools.count(1)

    def do_GET(self):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        if not self.path.startswith(("/notes", "/files")):
            return super().do_GET()
        self.server.seen.append((f"{self.command} {self.path}", self.headers["Cookie"]))
        number = str(next(self.numbers)) if self.command == "POST" else self.path.rpartition("/")[2]
        body = json.dumps({"id": number, "file": f"/files/{number}", "delete": f"/notes/{number}/delete"}).encode()
        self.send_response(404 if self.path in ("/notes/3", "/files/4") else 200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        return self.wfile.write(body)


def test_each_record_is_read_from_the_twin_by_its_id_and_its_urls_as_its_creator(tmp_path):
    with serving() as stack, serving() as twin:
        stack.RequestHandlerClass = twin.RequestHandlerClass = Notes
        with running(tmp_path, CREATES, stack) as order:
            wait_until(lambda: stack.paths.count("POST /notes") > 5)
            reads = order(reads_back=True, target=twin.address).records

    def first(way):
        return [read.is_found for read in reads if (read.route, read.way) == ("POST /notes", way)][:5]

    assert first("its id") == [True, True, False, True, True]
    assert first("its URL 1") == [True, True, True, False, True]
    assert first("its list") == [False, False]
    assert not any(path.startswith("GET") or "delete" in path for path in stack.paths)
    assert {(path[:4], "delete" in path, cookie) for path, cookie in twin.seen} == {
        ("GET ", False, "session=account-0")
    }
