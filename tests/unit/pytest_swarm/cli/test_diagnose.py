"""`swarm-rollout diagnose` reads a recording, and says in one line why it cannot read anything else."""

import gzip

import pytest

from pytest_swarm.cli.main import main
from pytest_swarm.measure import recording_file
from tests.manual.documents import CHECKOUT

RECORDING = CHECKOUT / "tests/unit/pytest_swarm/analysis/causes/recordings/helpdesk-12-rare-route-500.json.gz"
PACKED = RECORDING.read_bytes()
TEXT = gzip.decompress(PACKED)
BAD = {
    "run gzip on it": TEXT,
    "it is not JSON": gzip.compress(b"\xff"),
    "it is incomplete or damaged": PACKED[:500],
    "missing required field": gzip.compress(b'{"schema_version": 3}'),
    "needs a newer version": gzip.compress(b'{"format": 2}'),
    "an unknown phase": gzip.compress(TEXT.replace(b'"phases": [0, 0]', b'"phases": [0, 99]')),
    "more than 1 MB": gzip.compress(bytes(2_000_000)),
    "No such file": None,
}


def test_it_prints_the_causes(tmp_path, capsys):
    (tmp_path / "file").write_bytes(PACKED)

    assert main(["diagnose", str(tmp_path / "file")]) == 0
    lines = capsys.readouterr().out.splitlines()
    assert (lines[0], lines[3].split()) == ("6 of 270 lost", ["code", "new-version-failed"])
    assert lines[-1].startswith("note: this recording is from version 0.1")


@pytest.mark.parametrize("reason", BAD)
def test_any_other_file_is_a_usage_error(reason, tmp_path, capfd, monkeypatch):
    monkeypatch.setattr(recording_file, "_MAX_MEGABYTES", 1)
    if BAD[reason]:
        (tmp_path / "file").write_bytes(BAD[reason])

    assert main(["diagnose", str(tmp_path / "file")]) == 2
    (line,) = capfd.readouterr().err.splitlines()
    assert reason in line
