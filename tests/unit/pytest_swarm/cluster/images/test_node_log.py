"""The log of a node's engine is bounded, because a cluster may be kept for weeks."""

from __future__ import annotations

import subprocess
from pathlib import Path
from unittest.mock import Mock

import pytest

from pytest_swarm.cluster.images.node import DATA, node_run_options

SCRIPT = """
engine_log={log} engine_log_size=1000 turns=0
sleep() {{ ((turns++ < 2)); }}  # two minutes pass
{function}
limit_engine_log
"""


@pytest.mark.integration
def test_an_engine_s_log_is_rotated_and_its_end_is_kept(tmp_path: Path) -> None:
    log = tmp_path / "dockerd.log"
    log.write_text("early\n" * 500 + "late\n")
    _, begin, rest = (DATA / "entrypoint.sh").read_text().partition("limit_engine_log() {")
    function = begin + rest.partition("\n}\n")[0] + "\n}"

    subprocess.run(["bash", "-c", SCRIPT.format(log=log, function=function)], check=False, timeout=30)

    assert log.read_text() == ""
    kept = log.with_name("dockerd.log.1").read_text()
    assert len(kept) == 1000
    assert kept.endswith("early\nlate\n")


def test_the_log_of_a_node_s_container_is_limited() -> None:
    assert node_run_options(Mock())["log_config"] == {
        "Type": "json-file",
        "Config": {"max-size": "20m", "max-file": "2"},
    }
