"""The entry of a logged error, and the project's frames in it."""
# ruff: noqa: E501

import json

import pytest

from pytest_swarm.analysis.log_errors import numbered_failures
from pytest_swarm.analysis.tracebacks import details_after, entry_around, frames_in
from tests.unit.pytest_swarm.analysis.logger_output import OUTPUT

PATHS = [
    *("backend/shop/views.py", "backend/shop/base.py", "backend/admin/views.py", "backend/queue.py"),
    *("src/main/java/com/shop/Orders.java", "src/main/java/com/shop/Thread.java", "Shop.java"),
    *("orders.go", "recover.go", "server.go", "shop/main.go", "app/Http/Orders.php", "app/Kernel.php"),
    *("app/models/order.rb", "shop.js", "index.js", "Shop/Orders.cs"),
]
PYTHON = """\
Traceback (most recent call last):
  File "/usr/local/lib/python3.13/site-packages/django/core/base.py", line 5, in inner
    response = view(request)
  File "/srv/shop/views.py", line 12, in order
    return total(request)
  File "/srv/shop/base.py", line 3, in total
    return pending.get_nowait()
  File "/usr/local/lib/python3.13/queue.py", line 199, in get_nowait
KeyError: 'total'"""
OF_PYTHON = ["backend/shop/base.py:3", "backend/shop/views.py:12"]
CASES = {
    "Python": (
        f'Traceback (most recent call last):\n  File "/srv/admin/views.py", line 1\nOSError: x\n{PYTHON}',
        OF_PYTHON,
    ),
    "Python in JSON": (json.dumps({"level": "error", "message": "failed", "exc_info": PYTHON}), OF_PYTHON),
    "an installed project": (PYTHON.replace("/srv/", "/venv/lib/python3.13/site-packages/"), OF_PYTHON),
    "a name of two files": (PYTHON.replace("/srv/shop/", "/srv/"), OF_PYTHON[:1]),
    "the JVM": (
        "java.lang.IllegalStateException: no total\n\tat com.shop.Orders.pay(Orders.java:20)\n"
        "\tat java.base/java.lang.Thread.run(Thread.java:840)\n"
        "Caused by: java.lang.NullPointerException\n\tat com.shop.Orders$Line.lambda$sum$0(Orders.java:31)",
        ["src/main/java/com/shop/Orders.java:31", "src/main/java/com/shop/Orders.java:20"],
    ),
    "Go": (
        "2027/01/08 12:00:00 http: panic serving 10.0.0.2:41: runtime error: index out of range\ngoroutine 7 [running]:\n"
        "main.Recover.func1()\n\t/go/src/app/recover.go:9 +0xbe\npanic({0x6, 0xc})\n\t/usr/local/go/src/runtime/panic.go:785 +0x132\n"
        "main.pay({0x7, 0xc}, 0x0)\n\t/go/src/app/orders.go:14 +0x1d\n"
        "net/http.(*conn).serve(0xc0)\n\t/usr/local/go/src/net/http/server.go:2092 +0x5d0",
        ["orders.go:14"],
    ),
    "Laravel": (
        '[2027-01-08 12:00:00] production.ERROR: Undefined array key "sort" {"exception":"[object] (ErrorException(code: 0): '
        'Undefined array key \\"sort\\" at /var/www/app/Http/Orders.php:24)\n[stacktrace]\n'
        "#0 /var/www/vendor/laravel/Kernel.php(144): App\\\\Orders->list()\n#1 /var/www/app/Kernel.php(7): handle()",
        ["app/Http/Orders.php:24", "app/Kernel.php:7"],
    ),
    "a distribution's library": (
        "TypeError: no total\n#0 /usr/share/php/Illuminate/Kernel.php(129): run()\n"
        "#1 /usr/share/nginx/html/app/Http/Orders.php(5): handle()",
        ["app/Http/Orders.php:5"],
    ),
    "Rails": (
        "NoMethodError (undefined method 'cents' for nil):\n\napp/models/order.rb:3:in 'Order#total'",
        ["app/models/order.rb:3"],
    ),
    "Node.js": (
        "TypeError: x is undefined\n    at total (file:///app/shop.js:8:11)\n    at /app/node_modules/router/index.js:9:1",
        ["shop.js:8"],
    ),
    ".NET": ("System.FormatException: bad\n   at Shop.Pay() in /src/Shop/Orders.cs:line 6", ["Shop/Orders.cs:6"]),
    "pino": (OUTPUT["pino-only-error"][0], ["shop.js:2", "shop.js:3"]),
}


def lines_of(log):
    return [(0.0, line) for line in log.splitlines()]


@pytest.mark.parametrize(("log", "frames"), CASES.values(), ids=CASES)
def test_only_the_frames_of_the_project_count_from_the_inside_out(log, frames):
    indexes = [index for index, logged in numbered_failures(log.splitlines()) if logged.is_exception]
    index = indexes[-1 if log.startswith("Traceback") else 0]

    assert [f"{path}:{line}" for path, line in frames_in(entry_around(lines_of(log), index), PATHS)] == frames


def test_an_error_gets_no_frames_from_its_neighbours():
    lines = lines_of(f"{PYTHON}\nValueError: no traceback\n{PYTHON}")

    assert entry_around(lines, 9) == ["ValueError: no traceback"]
    assert entry_around([(0.0, "TypeError: x"), (1.0, "    at /app/shop.js:8:11")], 0) == ["TypeError: x"]


@pytest.mark.parametrize(("first", "details"), [("1 validation error:", ["  channel: missing"]), ("no total", [])])
def test_a_message_goes_on_until_the_next_entry(first, details):
    lines = lines_of(f"ValidationError: {first}\n  channel: missing\nINFO: next request\nmore")

    assert details_after(lines, 0) == details
