"""The log line that is quoted for an exception in each language."""

import json
import time

import pytest

from pytest_swarm.analysis.log_errors import MAX_LENGTH, relevant_line

DJANGO = """\
Internal Server Error: /o/token/
Traceback (most recent call last):
  File "/lib/django/db/backends/utils.py", line 105, in _execute
    return self.cursor.execute(sql, params)
psycopg.errors.NotNullViolation: null value in column "checksum"
DETAIL:  Failing row contains (1, null).

The above exception was the direct cause of the following exception:

Traceback (most recent call last):
  File "/lib/django/db/utils.py", line 91, in __exit__
    raise ValueError("in the source")
django.db.utils.IntegrityError: null value in column "checksum"
DETAIL:  Failing row contains (1, null).
10.0.0.2 - - [01/Jan/2026:10:00:00 +0000] "POST /o/token/ HTTP/1.1" 500 145
"""
TRACEBACK = 'Traceback (most recent call last):\n  File "a.py", line 1\n    get()\nshop.DoesNotExist: no order'
CASES = {
    "python chain": (DJANGO, 'django.db.utils.IntegrityError: null value in column "checksum"'),
    "python, any type": (TRACEBACK, "shop.DoesNotExist: no order"),
    "python with a prefix": (
        "\n".join(f"[web] {line}" for line in TRACEBACK.splitlines()),
        "shop.DoesNotExist: no order",
    ),
    "python interleaved": (TRACEBACK.replace("get()", "get()\nINFO: GET / 200"), "shop.DoesNotExist: no order"),
    "gunicorn": (
        f"{TRACEBACK}\n[1] [ERROR] Worker (pid:7) exited with code 3\n[1] [ERROR] Reason: Worker failed to boot.",
        "shop.DoesNotExist: no order",
    ),
    "celery": ("[ERROR/Worker-1] Task send[1] raised unexpected: KeyError('body')", None),
    "node": (
        "/app/a.js:3\n  throw new TypeError('x')\n  ^\nTypeError: user.name is undefined\n    at f (/app/a.js:3:9)",
        "TypeError: user.name is undefined",
    ),
    "node pg": ('error: column "body" does not exist\n    at Parser.parse (/pg.js:1:1)', None),
    "go panic": (
        "2026/01/01 http: panic serving 10.0.0.2:5: index out of range\ngoroutine 7 [running]:\nmain.f()\n\t/a.go:3",
        "panic serving 10.0.0.2:5: index out of range",
    ),
    "go log": (
        'level=error msg="query" err="pq: column body does not exist"\nlevel=error msg="request failed"',
        'pq: column body does not exist (logged as "query")',
    ),
    "java": (
        "ERROR 1 --- Servlet threw exception\norg.hibernate.JDBCException: could not execute\n\tat a.B.c(B.java:1)\n"
        "Caused by: org.postgresql.util.PSQLException: ERROR: no column\n\tat a.B.c(B.java:1)\n\t... 9 more",
        "org.postgresql.util.PSQLException: ERROR: no column",
    ),
    "rails": (
        "Completed 500 Internal Server Error in 3ms\n[7f] ActiveRecord::StatementInvalid (PG::UndefinedColumn: body):\n"
        "[7f] app/controllers/posts_controller.rb:3:in `index'",
        "ActiveRecord::StatementInvalid (PG::UndefinedColumn: body):",
    ),
    "ruby": ("a.rb:1:in `f': undefined method x (NoMethodError)\n\tfrom a.rb:2", "undefined method x (NoMethodError)"),
    "sinatra": (
        "2027-01-01 10:00:00 - NameError - undefined local variable banner:\n\t/app/app.rb:3:in `show'",
        "NameError - undefined local variable banner:",
    ),
    "php": (
        "PHP Fatal error:  Uncaught PDOException: SQLSTATE[42S22]: Unknown column\nStack trace:\n#0 /a.php(3): f()",
        "PDOException: SQLSTATE[42S22]: Unknown column",
    ),
    "json traceback": (
        json.dumps({"level": "error", "event": "failed", "exception": TRACEBACK}),
        'shop.DoesNotExist: no order (logged as "failed")',
    ),
    "pino": (
        json.dumps({"level": 50, "msg": "request errored", "err": {"type": "DatabaseError", "message": "no body"}}),
        'DatabaseError: no body (logged as "request errored")',
    ),
    "json message": (json.dumps({"level": "ERROR", "message": "queue is gone"}), "queue is gone"),
    "nested error, and a level on another scale": (
        '{"message": "failed", "context": {"exception": {"class": "DbFault", "message": "no body"}}, "level": 400}\n'
        '{"message": "done", "context": {}, "level": 200, "level_name": "INFO"}',
        'DbFault: no body (logged as "failed")',
    ),
    "capitalised keys": (json.dumps({"LogLevel": "Critical", "Message": "queue is gone"}), "queue is gone"),
    "traceback in the text": (
        json.dumps({"text": f"failed\n{TRACEBACK}", "record": {}}),
        "shop.DoesNotExist: no order",
    ),
    "list of errors": (json.dumps({"exception": [{"exc_type": "Gone", "exc_value": "no body"}]}), "Gone: no body"),
    "flat keys": (json.dumps({"error.message": "no body", "trace_id": "7f", "error.id": "9"}), "no body"),
    "type alone": ("NullPointerException\nERROR request failed", "NullPointerException"),
    "type, then properties": (
        "Error\n    at run (a.js:5:2) {\n  parent: error: column body does not exist\n}",
        "parent: error: column body does not exist",
    ),
    "colour": ("\x1b[31mKeyError: 'body'\x1b[0m", "KeyError: 'body'"),
    "shell": ("starting\nsh: 1: worker: not found", "sh: 1: worker: not found"),
    "nothing": ('listening\n"GET /error HTTP/1.1" 500 12\n{"level": "info", "error": null}\n{"a', ""),
}


@pytest.mark.parametrize("case", CASES)
def test_the_line_that_explains_a_failure_is_quoted(case: str) -> None:
    log, expected = CASES[case]
    assert relevant_line(log.splitlines()) == (log.splitlines()[0] if expected is None else expected)


def test_a_huge_line_is_cut_and_costs_little() -> None:
    began = time.process_time()
    line = relevant_line(["a." * 500_000, "A" * 500_000, '{"a":' * 100_000, "KeyError: " + "x" * 500_000])
    assert (len(line), line[:10]) == (MAX_LENGTH, "KeyError: ")
    assert time.process_time() - began < 1
