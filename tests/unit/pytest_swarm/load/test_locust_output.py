"""Locust's output is reduced to a line that names the user's own file."""

from __future__ import annotations

from pytest_swarm.load.locust_output import exit_reason, user_errors

ON_START = """\
[2026-01-01 00:00:00,000] box/INFO/locust.runners: Ramping to 5 users at a rate of 5.00 per second
[2026-01-01 00:00:00,100] box/ERROR/locust.user.users: [Errno 2] No such file or directory: 'load/paths.json'
Traceback (most recent call last):
  File "/opt/locust/locust/user/users.py", line 173, in run
    self.on_start()
  File "/opt/user/shop/visitors.py", line 12, in on_start
    with open("load/paths.json") as file:
         ^^^^^^^^^^^^^^^^^^^^^^^
  File "/usr/lib/python3.13/codecs.py", line 3, in open
FileNotFoundError: [Errno 2] No such file or directory: 'load/paths.json'

"""
CHAINED = """\
Traceback (most recent call last):
  File "/opt/user/visitors.py", line 3, in <module>
KeyError: 'SHOP'

During handling of the above exception, another exception occurred:

Traceback (most recent call last):
  File "/opt/user/visitors.py", line 5, in <module>
RuntimeError: no shop
"""


def test_the_line_of_the_user_s_own_file_is_named_once() -> None:
    error = "shop/visitors.py:12: FileNotFoundError: [Errno 2] No such file or directory: 'load/paths.json'"

    assert user_errors(ON_START * 3, "/opt/user") == [error]


def test_the_last_of_chained_exceptions_counts() -> None:
    assert user_errors(CHAINED, "/opt/user") == ["visitors.py:5: RuntimeError: no shop"]


def test_an_output_may_begin_within_chained_exceptions() -> None:
    rest = CHAINED[CHAINED.index("During") :]

    assert user_errors(rest, "/opt/user") == ["visitors.py:5: RuntimeError: no shop"]


def test_without_a_traceback_the_last_line_is_the_reason() -> None:
    assert exit_reason("usage: locust\nlocust: error: unrecognized arguments: --shop\n\n", "/u") == (
        "locust: error: unrecognized arguments: --shop"
    )
    assert exit_reason("", "/u") == "no output"
    assert exit_reason(ON_START, "/opt/user").startswith("shop/visitors.py:12: ")


def test_errors_of_locust_alone_are_not_the_user_s() -> None:
    output = """\
Traceback (most recent call last):
  File "/opt/locust/locust/stats.py", line 1190, in _write_data_rows
ValueError: I/O operation on closed file.
"""

    assert user_errors(output, "/opt/user") == []
    assert exit_reason(output, "/opt/user") == "stats.py:1190: ValueError: I/O operation on closed file."


def test_an_environment_within_the_project_is_not_the_user_s_code() -> None:
    output = """Traceback (most recent call last):
  File "/shop/visitors.py", line 3, in <module>
  File "/shop/.venv/lib/python3.13/site-packages/faker/proxy.py", line 9, in __init__
ValueError: no locale
"""

    assert exit_reason(output, "/shop") == "visitors.py:3: ValueError: no locale"


def test_a_suggestion_does_not_hide_the_unknown_option() -> None:
    assert exit_reason("unrecognized arguments: --one\nDid you mean '--otel'?\n", "/u").endswith("--one")
