"""The README's team test, run as printed on the example shop."""

import json
import subprocess
import sys

import pytest

from tests.cluster.example_shop import copy_shop, edit
from tests.manual.documents import CHECKOUT
from tests.manual.tutorials import missing_passages, steps_of

pytestmark = pytest.mark.cluster


@pytest.mark.gate
def test_the_team_test_fails_the_breaking_release(tmp_path, swarm_host, monkeypatch):
    monkeypatch.delenv("SWARM_ENGINE", raising=False)  # the README shows the default orchestrator
    (step,) = [step for step in steps_of(CHECKOUT / "README.md") if "test_release.py" in step.arguments]
    shop = copy_shop(tmp_path / "shop", swarm_host)
    (shop / "test_release.py").write_text(step.files["test_release.py"])
    edit(shop / "Dockerfile", "RELEASE=1", "RELEASE=2")

    command = [sys.executable, "-m", "pytest", *step.arguments]
    result = subprocess.run(command, cwd=shop, capture_output=True, text=True, timeout=600, check=False)

    assert result.returncode == pytest.ExitCode.TESTS_FAILED, result.stdout + result.stderr
    assert missing_passages(step.shown, result.stdout) == [], result.stdout
    # The load's losses alone would fail it too.
    (run,) = json.loads((shop / "report/summary.json").read_text())["runs"]
    (order,) = [task for task in run["audits"]["sweeps"]["tasks"] if task["name"] == "Customer.order"]
    assert [state for state, cell in order["cells"].items() if cell == "failed"] == ["migrated", "old-web"]
