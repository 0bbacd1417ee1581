"""A quote has the root cause of a chain of exceptions, and no escapes."""
# ruff: noqa: E501

import json
import time

import pytest

from pytest_swarm.analysis.log_errors import excerpt, failures_in, last_message, relevant_line
from swarm_loadgen.masking import Mask

# The output of Monolog 2.9: as Laravel 8 configures it, with its own defaults, and as JSON.
LARAVEL = r"""[2027-01-04 18:53:44] production.ERROR: could not load "order 7" {"userId":3,"exception":"[object] (App\\Exceptions\\OrderFailed(code: 0): could not load \"order 7\" at /app/shop.php:6)
[stacktrace]
#0 {main}

[previous exception] [object] (ErrorException(code: 0): Undefined array key \"total\" in App\\Models\\Order at /app/shop.php:5)
[stacktrace]
#0 /app/shop.php(6): App\\Exceptions\\load()
#1 {main}
"} """
MONOLOG_LINE = r"""[2027-01-04T18:53:44.355498+00:00] production.ERROR: could not load "order 7" {"userId":3,"exception":"[object] (App\\Exceptions\\OrderFailed(code: 0): could not load \"order 7\" at /app/shop.php:6)\n[previous exception] [object] (ErrorException(code: 0): Undefined array key \"total\" in App\\Models\\Order at /app/shop.php:5)"} []"""
MONOLOG_JSON = r"""{"message":"could not load \"order 7\"","context":{"userId":3,"exception":{"class":"App\\Exceptions\\OrderFailed","message":"could not load \"order 7\"","code":0,"file":"/app/shop.php:6","previous":{"class":"ErrorException","message":"Undefined array key \"total\" in App\\Models\\Order","code":0,"file":"/app/shop.php:5"}}},"level":400,"level_name":"ERROR","channel":"production","datetime":"2027-01-04T18:53:44.355311+00:00","extra":{}}"""
PHP_WRAPPER = r'App\Exceptions\OrderFailed: could not load "order 7" at /app/shop.php:6'
PHP_CAUSE = r'ErrorException: Undefined array key "total" in App\Models\Order'
# The output of structlog 26.1.0 with Rich 15.0.0, made narrower and shorter.
STRUCTLOG = """\
2027-01-04 18:53:43 [error    ] lookup failed
╭────── Traceback (most recent call last) ──────╮
│ /app/shop.py:6 in load                        │
│                                               │
│    4 │   if order is None:                    │
│    5 │   │   raise ValueError("no order")     │
│ ❱  6 │   return find(order)                   │
│                                               │
│ ╭───────────── locals ─────────────╮          │
│ │  last = 'TimeoutError: no reply' │          │
│ ╰──────────────────────────────────╯          │
╰───────────────────────────────────────────────╯
DoesNotExist: no order""".splitlines()


def exceptions_in(lines: list[str]) -> list[str]:
    return [failure.quote for failure in failures_in(lines) if failure.is_exception]


def monolog_line(exception: str, level: str = "ERROR") -> str:
    context = json.dumps({"exception": f"[object] ({exception} at /app/shop.php:5)"}, separators=(",", ":"))
    return f"[2027-01-04 18:53:44] production.{level}: failed {context} []"


@pytest.mark.parametrize("output", [LARAVEL, MONOLOG_LINE])
@pytest.mark.parametrize(
    "relay",
    [
        "{}",
        '2027/01/04 18:53:44 [error] 7#7: *1 FastCGI sent in stderr: "PHP message: {}" while reading response header from upstream',
    ],
)
def test_monologs_text_has_its_chain(output: str, relay: str) -> None:
    log = relay.format(output).splitlines()
    cause = f"{PHP_CAUSE} at /app/shop.php:5"

    assert exceptions_in(log) == [PHP_WRAPPER, cause]
    assert relevant_line(log) == cause


def test_an_excerpt_of_laravels_log_has_only_the_exceptions() -> None:
    assert excerpt(LARAVEL.splitlines(), 12) == [PHP_WRAPPER, f"{PHP_CAUSE} at /app/shop.php:5"]


def test_monologs_json_has_its_chain() -> None:
    assert relevant_line([MONOLOG_JSON]) == f'{PHP_CAUSE} (logged as "could not load "order 7"")'


@pytest.mark.parametrize(
    ("logged", "quote"),
    [
        ("PDOException(code: 42S22): Unknown column", "PDOException: Unknown column at /app/shop.php:5"),
        (r"App\Gone(code: 0): no App\new\run", r"App\Gone: no App\new\run at /app/shop.php:5"),
        ("Error(code: 0): no café (tea)\nsecond line", "Error: no café (tea)"),
        ('PDOException(code: 7): ERROR:  no column "a"', 'ERROR:  no column "a" at /app/shop.php:5'),
    ],
)
def test_monologs_exception_may_have_any_name_code_and_message(logged: str, quote: str) -> None:
    assert exceptions_in([monolog_line(logged)]) == [quote]


def test_monologs_exception_has_the_level_of_its_line() -> None:
    assert not exceptions_in([monolog_line("Error(code: 0): handled", "INFO")])


def test_a_decoded_secret_is_masked() -> None:
    line = monolog_line('Error(code: 0): no user hun"ter2')

    assert relevant_line([line], Mask.of(['hun"ter2']).redact) == "Error: no user * at /app/shop.php:5"


@pytest.mark.parametrize("cause", ["java.sql.SQLException: no total", "shop.OutOfStock: no tea"])
def test_a_java_chain_has_the_same_root_in_each_format(cause: str) -> None:
    """The objects follow the source of Spring Boot's ECS formatter, and of Logback's JsonEncoder."""
    name, _, message = cause.partition(": ")
    trace = f"a.WrapperException: w\n\tat A.b(A.java:2)\nCaused by: a.MiddleException: m\nCaused by: {cause}\n\t... 2 more\n"
    ecs = {"log": {"level": "ERROR"}, "error": {"type": "a.WrapperException", "message": "w", "stack_trace": trace}}
    root = {"className": name, "message": message}
    logback = {"level": "ERROR", "throwable": {"className": "a.WrapperException", "message": "w", "cause": root}}

    assert [relevant_line([log]) for log in (trace, json.dumps(ecs), json.dumps(logback))] == [cause] * 3


@pytest.mark.parametrize(
    ("fields", "quote"),
    [
        ({"message": "order {} lacks {}", "arguments": ["7", r"a\1"]}, r"order 7 lacks a\1"),
        ({"message": "order {} lacks {}", "arguments": ["{}"]}, "order {} lacks {}"),
        ({"message": "order {}", "arguments": None}, "order {}"),
        ({"formattedMessage": "order 7"}, "order 7"),
        ({"message": "order {}", "formattedMessage": "order {} 7", "arguments": ["{} 7"]}, "order {} 7"),
    ],
)
def test_logbacks_message_has_its_arguments(fields: dict[str, object], quote: str) -> None:
    assert relevant_line([json.dumps({"level": "ERROR", **fields, "throwable": None})]) == quote


@pytest.mark.parametrize("form", ["{}", "web-1  | {}", "\x1b[31m{}\x1b[0m"])
def test_richs_box_is_never_quoted(form: str) -> None:
    log = [form.format(line) for line in STRUCTLOG]

    assert exceptions_in(log) == ["DoesNotExist: no order"]
    assert not [line for line in excerpt(log, 12) if "│" in line]


def test_another_box_is_no_frame() -> None:
    assert last_message([*STRUCTLOG, "│ No such command 'migrate'. │"]) == "│ No such command 'migrate'. │"


@pytest.mark.parametrize(
    ("line", "quote"),
    [
        (r'app.ERROR: not paid {"job":"App\\Pay"} []', r'app.ERROR: not paid {"job":"App\Pay"} []'),
        (r'level=error msg=failed cause="no \"total\""', 'level=error msg=failed cause="no "total""'),
        (r'level=error msg=failed err="ERROR:  no column \"a\""', 'ERROR:  no column "a"'),
        (r'exception="Traceback (most recent call last):\n  File \"a.py\"\nKeyError: \"a\""', 'KeyError: "a"'),
        (r"ERROR cannot open \\server\tmp", r"ERROR cannot open \\server\tmp"),
    ],
)
def test_only_quoted_values_are_decoded(line: str, quote: str) -> None:
    assert [failure.quote for failure in failures_in([line])] == [quote]


@pytest.mark.integration
@pytest.mark.parametrize("part", ["[object] (", "[object] (A(code: ", "[object] (A(code: 0): ", " at a", "╭─", '="\\'])
def test_a_repetitive_line_costs_little(part: str) -> None:
    began = time.process_time()
    excerpt([f"ERROR [object] (A(code: 0): {part * 20_000}"], 1)
    assert time.process_time() - began < 0.5
