"""A failed migration or a crashed task quotes its exception, however many frames and warnings surround it."""

import json

import pytest

from pytest_swarm.analysis.log_errors import errors_in, excerpt, last_message, relevant_line

FRAMES = 40
TRACES = {
    "python": (
        ["Traceback (most recent call last):"]
        + ['  File "/app/FRAME.py", line 3, in apply', "    return FRAME.execute(sql)", "           ^^^^^"] * FRAMES
        + ["shop.models.DoesNotExist: no order", *(f"[SQL: line {number}]" for number in range(20))],
        "shop.models.DoesNotExist: no order",
    ),
    "java": (
        ['Exception in thread "main" org.flywaydb.core.api.FlywayException: Migration V2 failed']
        + ["\tat org.FRAME.Migrate.run(Migrate.java:1)"] * FRAMES
        + ["Caused by: org.postgresql.util.PSQLException: ERROR: no column"]
        + ["\tat org.FRAME.ErrorHandler.run(ErrorHandler.java:1) ~[FRAME.jar:1]"] * FRAMES
        + ["\t... 9 more"],
        "org.postgresql.util.PSQLException: ERROR: no column",
    ),
    "rake": (
        ["bin/rails aborted!", "StandardError: An error has occurred, all later migrations canceled:", ""]
        + ['PG::DuplicateColumn: ERROR:  column "total" already exists']
        + ["/gems/FRAME/table.rb:48:in `exec'", "/gems/FRAME/error.rb:2:in 'PG::Connection#exec'"] * FRAMES
        + ["Tasks: TOP => db:migrate", "(See full trace by running task with --trace)"],
        'PG::DuplicateColumn: ERROR: column "total" already exists',
    ),
    "ruby": (
        ["a.rb:1:in 'Object#f': undefined method x (NoMethodError)"] + ["\tfrom FRAME.rb:2:in 'g'"] * FRAMES,
        "undefined method x (NoMethodError)",
    ),
    "php": (
        ["PHP Fatal error:  Uncaught PDOException: SQLSTATE[42S22]: Unknown column", "Stack trace:"]
        + ["#3 /var/www/FRAME.php(3): Database->query()"] * FRAMES
        + ["#44 {main}", "  thrown in /var/www/FRAME.php on line 3"],
        "PDOException: SQLSTATE[42S22]: Unknown column",
    ),
    "php-fpm": (
        ["NOTICE: PHP message: PHP Fatal error:  Uncaught TypeError: no total", "ERROR: child 7 exited"],
        "TypeError: no total",
    ),
    "laravel": (
        ["   Illuminate\\Database\\QueryException ", "", "  SQLSTATE[42S01]: Table 'orders' already exists", ""]
        + ["  at vendor/FRAME.php:825", "  ➜ 825▕   throw new FRAME(", "    826▕   // table not found: FRAME"] * FRAMES
        + ["      +9 vendor frames ", "  10  database/FRAME.php:14"],
        "SQLSTATE[42S01]: Table 'orders' already exists",
    ),
    "go": (
        ["panic: pq: column total does not exist", "", "goroutine 1 [running]:"]
        + ["github.com/FRAME/errors.(*Runner).Up(0xc000, {0x1, 0x2})", "\t/src/FRAME/error.go:12 +0x1d"] * FRAMES
        + ["main.main()", "\t/src/FRAME.go:3 +0x1d", "created by FRAME.start in goroutine 1", "exit status 2"],
        "panic: pq: column total does not exist",
    ),
    "node": (
        ["/app/db.js:3", "  throw new FRAME(text)", "  ^", "", 'error: column "total" does not exist']
        + ["    at Parser.parseErrorMessage (/FRAME.js:1:1)"] * FRAMES
        + ["  length: 112,", "  severity: 'ERROR',", *(f"  field{number}: undefined," for number in range(16))]
        + ["}", "", "Node.js v20.11.0"],
        'error: column "total" does not exist',
    ),
    "json": (
        [json.dumps({"level": "error", "padding": "x" * 400, "err": {"type": "DbError", "message": "no total"}})],
        "DbError: no total",
    ),
}
WARNINGS = [
    "AH00558: apache2: Could not reliably determine the server's fully qualified domain name, using 10.0.1.5. Set the "
    "'ServerName' directive globally to suppress this message",
    "[Mon Jan 01 10:00:00 2026] [ssl:warn] [pid 1] AH01909: cannot verify the certificate",
    "PHP Warning:  Cannot modify header information in /var/www/index.php on line 3",
    "PHP Deprecated:  Return type could not be checked in /var/www/index.php on line 3",
    '2026-01-01 10:00:00 UTC [7] NOTICE:  table "orders" does not exist, skipping',
    "2026-01-01 10:00:00 0 [Warning] Unable to use io_uring",
    "/lib/a.py:3: UserWarning: cannot import the accelerator",
    "(node:1) [DEP0040] DeprecationWarning: punycode cannot be used",
    'level=warn msg="no metrics" err="connection refused"',
    '{"level": "warn", "msg": "no metrics", "error": "connection refused"}',
]


@pytest.mark.parametrize("language", TRACES)
def test_an_excerpt_has_the_exception_and_no_frames(language: str) -> None:
    trace, exception = TRACES[language]
    log = [*WARNINGS, *trace]

    lines = excerpt(log, 12)

    assert relevant_line(log) == relevant_line([*log, *WARNINGS]) == relevant_line(lines) == exception
    assert len(lines) <= 12
    assert [line for line in lines if "FRAME" in line] == []


@pytest.mark.parametrize("warning", WARNINGS[:-1])
def test_a_warning_is_no_cause(warning: str) -> None:
    assert relevant_line([warning]) == ""
    assert last_message(["stopping", warning, "\tat a.B.c(B.java:1)", ""]) == "stopping"


def test_an_exception_in_a_warning_is_quoted_only_without_an_error() -> None:
    warning = "WARN 1 --- Resolved DataException: no column"

    assert relevant_line([warning]) == next(errors_in([warning])) == "DataException: no column"
    assert relevant_line(["FATAL: out of disk", warning]) == "FATAL: out of disk"
    assert relevant_line(["KeyError: 'DEBUG'", "ERROR worker exited"]) == "KeyError: 'DEBUG'"


def test_an_excerpt_is_masked_and_keeps_a_log_without_a_cause() -> None:
    assert excerpt(["one", "two hunter2", "", "three"], 2, lambda text: text.replace("hunter2", "*")) == [
        "two *",
        "three",
    ]


def test_a_logger_that_is_named_after_a_class_is_no_exception() -> None:
    assert not list(errors_in(["sqlalchemy.engine.Engine: INFO     COMMIT"]))
