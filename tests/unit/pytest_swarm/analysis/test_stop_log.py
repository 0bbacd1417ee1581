"""The error that a task logged at its stop."""

import pytest

from pytest_swarm.analysis.stop_log import CLOSED_POOL, error_at_stop

POOL = "java.sql.SQLException: HikariDataSource HikariDataSource (HikariPool-1) has been closed."
TIMEOUT = "WARN shutdown timeout exceeded"


@pytest.mark.parametrize(
    ("before", "after", "expected"),
    [
        ([], ["INFO shutting down, with a timeout of 30 s"], ""),
        (["KeyError: 'a'"], ["KeyError: 'a'"], ""),
        (["KeyError: 'a'"], ["KeyError: 'a'", "OSError: first", "OSError: second"], "OSError: first"),
        ([], ["OSError: first", POOL], POOL),
        ([], [POOL, TIMEOUT], TIMEOUT),
        ([TIMEOUT], [], ""),
        ([], ["INFO [JettyShutdownThread] a ping timed out", POOL], POOL),
    ],
)
def test_the_new_error_that_says_most_is_quoted(before: list[str], after: list[str], expected: str) -> None:
    assert error_at_stop([*((1.0, line) for line in before), *((3.0, line) for line in after)], 2.0) == expected


@pytest.mark.parametrize(
    ("line", "is_pool"),
    [
        ("sql: database is closed", True),
        ("asyncpg.exceptions.InterfaceError: pool is closed", True),
        ("Error: The client is closed", True),
        ("ERROR client closed the connection", False),
        ("ERROR client connection is closed", False),
    ],
)
def test_a_connection_that_its_client_closed_is_no_closed_pool(line: str, is_pool: bool) -> None:
    assert bool(CLOSED_POOL.search(line)) is is_pool
