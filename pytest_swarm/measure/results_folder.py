"""Creates and clears the folder with the results of one load."""

from __future__ import annotations

import shutil
from pathlib import Path

from pytest_swarm.analysis.scenario_names import folder_name
from pytest_swarm.cluster.logs.log_archive import LOGS_FOLDER
from pytest_swarm.load.locust_report import REPORT_FILE
from pytest_swarm.measure.recording_file import RECORDING_FILE
from swarm_loadgen.config import CONTROL_FILE, REQUESTS_FILE, STREAMS_FILE, SUMMARY_FILE, WEBSOCKETS_FILE
from swarm_loadgen.user_file.reports import READS_FILE, SECRETS_FILE, TASK_ERRORS_FILE, USERS_FILE
from swarm_loadgen.write_record import TRIAL_FILE, WRITES_FILE

_RECORD_FILES = (
    *(REQUESTS_FILE, CONTROL_FILE, SUMMARY_FILE, TRIAL_FILE, WRITES_FILE, WEBSOCKETS_FILE, STREAMS_FILE),
    *(USERS_FILE, TASK_ERRORS_FILE, READS_FILE, SECRETS_FILE, RECORDING_FILE, REPORT_FILE),
)


def results_directory(root: Path, scenario: str, name: str) -> Path:
    """Create the folder for the results of one load."""
    directory = root / folder_name(scenario) / name
    clear_results(directory)
    return directory


def clear_results(directory: Path) -> None:
    """Remove the records and the logs of an earlier run."""
    directory.mkdir(parents=True, exist_ok=True)
    for name in _RECORD_FILES:
        (directory / name).unlink(missing_ok=True)
    shutil.rmtree(directory / LOGS_FOLDER, ignore_errors=True)
