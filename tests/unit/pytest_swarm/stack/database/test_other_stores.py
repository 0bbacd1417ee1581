"""A store whose data is not read is recognised by its process."""

import pytest

from pytest_swarm.stack.database import schemas


@pytest.mark.parametrize(
    ("name", "title", "stores"),
    [
        ("minio", "minio server /data", {"files": "S3"}),
        ("java", "java -cp lib/* org.opensearch.bootstrap.OpenSearch", {"files": "Elasticsearch or OpenSearch"}),
        ("python3", "python3 upload.py --to minio", {}),
        ("redis-server", "redis-server *:6379", {}),
    ],
)
def test_only_the_stores_own_process_counts(monkeypatch, name, title, stores):
    monkeypatch.setattr(schemas, "_processes", lambda _: [(name, title)])
    monkeypatch.setattr(schemas.sqlite_files, "data_mounts", lambda _: {})
    databases = schemas.Schemas(lambda: [schemas.Container("files", None, "")], ())

    databases.read_before()

    assert databases.other_stores == stores
