"""Real runs of the pull requests in `tests/benchmarks/pull_requests`, replayed without Docker.

The true causes are model-labelled. The files are also the stored examples of format 1, so do not record them again.
"""

from pathlib import Path

import pytest

from pytest_swarm.measure.recording_file import read_recording

RECORDINGS = Path(__file__).with_name("recordings")
TRUTHS = {
    "bookshop-04-proxy-drops-path": {"web: new-version-failed"},
    "helpdesk-05-new-status-value": {"web: incompatible-versions"},
    "helpdesk-09-session-store": {"web: incompatible-sessions"},
    "helpdesk-12-rare-route-500": {"web: new-version-failed"},
    "helpdesk-13-logging-restarts-data": {"db: only-replica-stopped", "redis: only-replica-stopped"},
    "helpdesk-14-port-changed": {"web: port-changed"},
    "helpdesk-15-process-healthcheck": {"web: healthy-too-early"},
    # On a starved machine, one lookup of the database failed in an old task. No cause stands for that.
    "helpdesk-17-stray-error": {"web: unknown"},
}


@pytest.mark.parametrize("file", sorted(RECORDINGS.iterdir()), ids=lambda file: file.name)
def test_a_recorded_run_gets_its_true_causes_and_no_other(file):
    name = file.name.removesuffix(".json.gz")
    causes = read_recording(file).causes()

    found = [cause for first in causes for cause in (first, *first.hidden)]
    assert {f"{cause.service or 'web'}: {cause.code}" for cause in found} == TRUTHS[name]


def test_restarted_stores_get_their_changed_setting_instead_of_a_second_task():
    causes = read_recording(RECORDINGS / "helpdesk-13-logging-restarts-data.json.gz").causes()

    assert [(cause.config, "restarted it (logging)" in cause.advice) for cause in causes] == [("", True)] * 2
