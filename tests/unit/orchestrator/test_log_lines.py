"""The format of log lines."""

import logging

from orchestrator.command_line import LineFormatter


def line(message: str, *arguments: object, **extra: object) -> str:
    record = logging.getLogger("swarm").makeRecord(
        "orchestrator.raft", logging.INFO, __file__, 1, message, arguments, None, extra=extra
    )
    return LineFormatter().format(record)


def test_extras_follow_the_message() -> None:
    written = line("raft leadership", address="10.0.0.2", leading_term=3)
    assert written.endswith("level=INFO logger=orchestrator.raft raft leadership address=10.0.0.2 leading_term=3")


def test_text_with_spaces_is_quoted() -> None:
    assert line("failed", error="no such file", reason="").endswith("failed error='no such file' reason=''")


def test_message_without_extras_is_unchanged() -> None:
    assert line("started %s", "now").endswith("logger=orchestrator.raft started now")
