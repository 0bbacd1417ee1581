"""A structured line is quoted with its error and its message, and never with a frame or as JSON."""

import json
import re
import time

import pytest

from pytest_swarm.analysis.audits.release.schema import SchemaChange, changes_named_in
from pytest_swarm.analysis.causes.exceptions import exception_kind
from pytest_swarm.analysis.causes.upstream_errors import upstream_errors
from pytest_swarm.analysis.log_errors import MAX_LENGTH, excerpt, failures_in, last_message, relevant_line
from swarm_loadgen.masking import Mask
from tests.unit.pytest_swarm.analysis.logger_output import OUTPUT

MESSAGE = ' (logged as "request failed")'
GO = 'sql: Scan error on column index 5, name "gift_message": converting NULL to string is unsupported'
DOTNET = "System.InvalidCastException: gift_message is NULL"
JAVA = "java.sql.SQLException: gift_message is NULL"
NODE = "TypeError: gift_message is NULL"
QUOTES = dict.fromkeys(OUTPUT, GO + MESSAGE) | {
    "zap-no-error": "request failed",
    "zap-console-no-error": "request failed",
    "serilog-json": DOTNET + MESSAGE,
    "serilog-compact": DOTNET + MESSAGE,
    "serilog-text": DOTNET,
    "logback": JAVA,
    "logback-logstash": JAVA + MESSAGE,
    "logback-json": JAVA + MESSAGE,
    "pino": NODE + MESSAGE,
    "pino-only-error": NODE,
}
FRAME_OR_JSON = re.compile(r"logError|main\.|\bat |End of|[{}]")


def in_each_format(message: str, error: str) -> list[str]:
    fields = {"error": error, "cookie": "crumbs"}
    return [
        json.dumps({"level": "error", "msg": message, **fields}),
        f"12:00:00\tERROR\tmain.go:1\t{message}\t{json.dumps(fields)}",
        f"level=error msg={json.dumps(message)} error={json.dumps(error)} cookie=crumbs",
    ]


@pytest.mark.parametrize("library", OUTPUT)
def test_the_error_and_the_message_are_quoted(library: str) -> None:
    log = OUTPUT[library]
    failures = [failure.quote for failure in failures_in(log)]

    assert relevant_line(log) == QUOTES[library]
    assert QUOTES[library] in failures
    assert not list(filter(FRAME_OR_JSON.search, [*failures, *excerpt(log, 12), last_message(log)]))


def test_a_stack_without_an_error_is_no_exception() -> None:
    assert [failure.is_exception for failure in failures_in(OUTPUT["zap-no-error"])] == [False]


def test_the_header_of_a_traceback_is_no_error() -> None:
    line = json.dumps({"exception": 'Traceback (most recent call last):\n  File "a.py", line 1\nKeyError: 7'})

    assert [failure.quote for failure in failures_in([line])] == ["KeyError: 7"]


@pytest.mark.parametrize("line", in_each_format("login of ann@example.com", 'no user with hun"ter2, token=abc'))
def test_the_error_and_the_message_are_masked(line: str) -> None:
    redact = Mask.of(['hun"ter2']).redact
    expected = 'no user with *, token=* (logged as "login of *")'

    assert relevant_line([line], redact) == expected
    assert excerpt([line], 3, redact) == [f"ERROR {expected}"]


@pytest.mark.parametrize("length", [10, MAX_LENGTH - 17, MAX_LENGTH - 10, MAX_LENGTH + 10])
def test_the_message_makes_no_other_exception_wherever_the_quote_is_cut(length: int) -> None:
    lines = [*in_each_format("request failed", "x" * length), *in_each_format("no stream", "x" * length)]

    assert len({exception_kind(relevant_line([line])) for line in lines}) == 1


def test_a_table_in_the_message_does_not_blame_its_change() -> None:
    dropped = SchemaChange(service="db", database="shop", kind="table-dropped", table="orders")
    named, other = (relevant_line(in_each_format("list orders", error)) for error in ("no table orders", "timeout"))

    assert changes_named_in([dropped], named) == (dropped,)
    assert changes_named_in([dropped], other) == ()


def test_a_callers_account_of_a_failure_is_quoted_alike() -> None:
    error = "dial tcp 10.0.0.5:80: connection refused"
    log = [(0.0, line) for line in in_each_format("request failed", error)]

    assert [found.line for found in upstream_errors(log)] == [f"ERROR {error}{MESSAGE}"] * 3


@pytest.mark.parametrize(
    "line",
    [
        'level=error msg="query failed" cause="pq: no column total"',
        "12:00:00 ERROR job failed error=invalid digit found in string",
        '12:00:00 ERROR the payment service returned {"error": "declined"}',
    ],
)
def test_a_text_without_a_clear_error_field_is_quoted_whole(line: str) -> None:
    assert relevant_line([line]) == line


@pytest.mark.parametrize("part", [' a="', ' a=\\"', "\t{", " a", "\t"])
def test_a_huge_line_with_fields_costs_little(part: str) -> None:
    began = time.process_time()
    excerpt([f"ERROR failed{part * 20_000} error=x"], 1)
    assert time.process_time() - began < 0.5
