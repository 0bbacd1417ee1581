"""When the old version runs the migration command and the seeds, and what their failures mean."""

from unittest.mock import Mock

import pytest

from pytest_swarm.cluster.services.conditions import OperationFailed
from pytest_swarm.cluster.services.one_shot import TaskExit
from pytest_swarm.stack.initial_data import InitialCommands, OldVersion, create_initial_data


def steps(migrate="", seeds=(), *, tables=(), failure="", code_in_server=1):
    old = Mock(OldVersion)
    old.has_tables.side_effect = tables
    old.migrate.return_value = old.seed.return_value = TaskExit(failure)
    old.server.return_value.api.exec_create.return_value = {"Id": "seed"}
    old.server.return_value.api.exec_inspect.return_value = {"ExitCode": code_in_server}
    create_initial_data(old, InitialCommands("web", tuple(migrate.split()), seeds), print, print)
    return " ".join(name for name, *_ in old.method_calls if name != "has_tables")


def test_only_an_empty_database_is_migrated_and_never_by_the_change_itself():
    assert steps("up", [["fill"]], tables=[False]) == "start_for_migration migrate start_for_seeds seed"
    assert steps("up", tables=[True]) == "start_for_migration"
    assert steps("psql -c ALTER TABLE orders") == ""


@pytest.mark.parametrize("leaves_tables", [False, True])
def test_a_failed_migration_is_an_error_that_says_what_to_do(leaves_tables):
    with pytest.raises(
        OperationFailed, match=r"failed in the old version of web: exit 1; if only the new version .*'$"
    ):
        steps("up", tables=[False, leaves_tables], failure="exit 1")


def test_a_failed_seed_runs_again_beside_the_server():
    assert steps(seeds=[["fill"]], failure="refused", code_in_server=0) == "start_for_seeds seed server"
    with pytest.raises(OperationFailed, match="seed command 1 failed in the old version of web: refused"):
        steps(seeds=[["fill"]], failure="refused")
