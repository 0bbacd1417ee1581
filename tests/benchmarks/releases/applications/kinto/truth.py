"""Records are written by one version, and read, changed and deleted by the other."""

import uuid

from tests.benchmarks.releases.visitor import Server


def synchronize(first: Server, second: Server) -> None:
    name = uuid.uuid4().hex
    auth, bucket = (name, "correct-horse"), f"/v1/buckets/{name}"
    record = f"{bucket}/collections/notes/records/first"
    first.send("PUT", f"/v1/accounts/{name}", 201, json={"data": {"password": "correct-horse"}})
    for path in (bucket, f"{bucket}/collections/notes"):
        first.send("PUT", path, 201, auth=auth, json={})
    version = first.send("PUT", record, 201, auth=auth, json={"data": {"text": "a"}}).headers["ETag"]
    second.send("PATCH", record, auth=auth, json={"data": {"text": "b"}}, headers={"If-Match": version})
    first.send("PATCH", record, 412, auth=auth, json={"data": {"text": "c"}}, headers={"If-Match": version})
    second.get(f"{bucket}/collections/notes/records", auth=auth, params={"_since": version})
    second.get(f"{bucket}/history", auth=auth)
    second.send("DELETE", record, auth=auth)
    first.get(record, 404, auth=auth)


FLOWS = (synchronize,)
