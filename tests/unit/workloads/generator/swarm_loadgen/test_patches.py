"""Each patch of Locust has a test, and a Locust that lacks a patched name is refused."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

import swarm_loadgen

PATCHES_BY_TEST = {
    "test_workers_share_one_schedule_and_one_report": "CSV_INTERVAL HISTORY_INTERVAL",
    "test_a_worker_that_stalls_keeps_its_share": "HEARTBEATS",
    "test_two_workers_send_and_record_each_request_once": "MASTER_MESSAGES",
    "test_a_users_file_runs_on_all_workers_until_its_last_slow_response": "MASTER_QUIT",
    "test_the_teardown_of_the_file_waits_for_the_last_order": "LISTENERS",
    "test_the_configuration_applies_except_for_what_the_plugin_controls": "PARSE_OPTIONS",
    "test_a_shape_keeps_its_last_stage_and_no_report_has_a_secret_variable": "SHAPE_TICK",
    "test_requests_keep_the_name_and_the_login_of_the_site": "TASK_START FAST_HEADERS",
    "test_a_file_in_the_style_of_pytest_runs_and_is_swept": "PYTEST_USERS",
    "test_requests_that_hang_to_the_end_are_counted": "REQUEST_START",
    "test_a_response_at_which_the_user_s_file_raises_is_a_loss": "BLOCK_EXIT BLOCK_RESULT",
    "test_a_request_that_hangs_is_lost_even_after_the_stop": "FAST_TIMEOUTS",
    "test_no_report_contains_the_secrets_of_urls": "LOG_REQUEST",
    "test_the_reports_of_locust_are_masked_like_the_records": "LOG_ERROR LOG_EXCEPTION SEND_MESSAGE RENDER_REPORT",
    "test_only_the_load_reaches_the_records_the_statistics_and_the_listeners": "FIRE_EVENT",
    "test_a_target_receives_only_the_sweep_and_the_load_outlives_a_quit": "END_LOAD",
    "test_a_task_does_not_wait_and_runs_what_it_schedules": "TASK_WAIT TASK_QUEUE USER_STATE",
}
WITHOUT_A_NAME = """
from swarm_loadgen import patches
del patches.locust.stats.RequestStats.log_error
patches.require_names(has_user_file=False)
print("a built-in load runs")
patches.require_names(has_user_file=True)
"""


def test_each_patch_names_its_test() -> None:
    # An import of Locust would monkey-patch this process.
    source = Path(swarm_loadgen.__file__).with_name("patches.py").read_text()
    declared = re.findall(r"^(\w+) = (?:Patch|_for_any_load)\(", source, re.MULTILINE)
    tests = "".join(file.read_text() for file in Path(__file__).parent.rglob("test_*.py"))

    assert sorted(" ".join(PATCHES_BY_TEST.values()).split()) == sorted(declared)
    assert [name for name in PATCHES_BY_TEST if f"def {name}(" not in tests] == []


@pytest.mark.weekly
def test_a_missing_name_stops_only_the_loads_that_need_it() -> None:
    command = [sys.executable, "-c", WITHOUT_A_NAME]
    ended = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)

    (line,) = ended.stderr.splitlines()
    assert (ended.returncode, ended.stdout) == (1, "a built-in load runs\n")
    assert "has no locust.stats.RequestStats.log_error, which the plugin needs to mask failures" in line
