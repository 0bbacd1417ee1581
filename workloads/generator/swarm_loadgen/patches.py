"""Every name of Locust that the generator replaces, or uses although it is private, and why.

A new Locust may rename any of them, and an assignment to the old name would silently do nothing. So a load checks them
before it starts. `test_patches.py` names the test of each one.
"""

from __future__ import annotations

import dataclasses
import functools
import inspect
import pkgutil
import sys
from collections.abc import Callable, Iterator
from typing import Any

import locust

TESTED_VERSION = "2.49"


@dataclasses.dataclass(frozen=True)
class Patch:
    """Attributes of Locust's modules or classes. `owners` and `names` are lists of words."""

    owners: str
    names: str
    purpose: str
    only_for_files: bool = True
    """Whether the built-in loads do without it."""

    def replace(self, replacement_of: Callable[[Any], object], on: object = None) -> None:
        """Replace each attribute by a value made from the original, in its owners or else `on` one instance."""
        for owner in map(_resolve, self.owners.split()) if on is None else [on]:
            for name in self.names.split():
                setattr(owner, name, replacement_of(getattr(owner, name)))

    def wrap(self, around: Callable[..., Any]) -> None:
        """Let calls go to `around`, which receives the original before their arguments."""

        def wrapper_of(original: Callable[..., Any]) -> Callable[..., Any]:
            return lambda *arguments, **keywords: around(original, *arguments, **keywords)

        self.replace(wrapper_of)

    def missing(self) -> Iterator[str]:
        for owner in self.owners.split():
            yield from (f"locust.{owner}.{name}" for name in self.names.split() if not _exists(owner, name))


_for_any_load = functools.partial(Patch, only_for_files=False)
_BLOCKS = "clients.ResponseContextManager contrib.fasthttp.ResponseContextManager"

CSV_INTERVAL = _for_any_load("stats", "CSV_STATS_INTERVAL_SEC", "get the last requests into the CSV files")
HISTORY_INTERVAL = _for_any_load("stats", "HISTORY_STATS_INTERVAL_SEC", "show a short change in the charts")
HEARTBEATS = _for_any_load("runners", "HEARTBEAT_LIVENESS", "let a stalled worker keep its users")
MASTER_MESSAGES = _for_any_load("runners.MasterRunner", "handle_message", "admit workers, and receive their records")
MASTER_QUIT = _for_any_load("runners.MasterRunner", "quit", "wait for the workers' last requests")

# Running and recording a user's file.
LISTENERS = Patch("event.EventHook", "_handlers", "prepare before the file's listeners send requests")
PARSE_OPTIONS = Patch("argument_parser.LocustArgumentParser", "parse_args", "override options of locust.conf")
PYTEST_USERS = Patch("main", "load_locustfile_pytest", "run the tests of a pytest-style file as tasks")
SHAPE_TICK = Patch("shape.LoadTestShape", "tick", "keep a shape's last stage until the change has ended")
TASK_START = Patch("user.TaskSet user.users.DefaultTaskSet", "execute_task", "see when a user has left on_start")
REQUEST_START = Patch("clients.HttpSession contrib.fasthttp.FastHttpSession", "request", "count in-flight requests")
BLOCK_EXIT = Patch(_BLOCKS, "__exit__", "record a request whose catch_response block raises")
BLOCK_RESULT = Patch(_BLOCKS, "_manual_result", "see whether such a block has judged its response")
FAST_HEADERS = Patch("contrib.fasthttp.LocustUserAgent", "urlopen", "add the test's headers, and see secrets")
FAST_TIMEOUTS = Patch("contrib.fasthttp.FastHttpUser", "network_timeout connection_timeout", "apply the test's timeout")

# Locust's own reports.
LOG_REQUEST = Patch("stats.RequestStats", "log_request", "remove credentials and queries from request names")
LOG_ERROR = Patch("stats.RequestStats", "log_error", "mask failures, and leave out accepted statuses")
LOG_EXCEPTION = Patch("runners.Runner", "log_exception", "mask exceptions")
SEND_MESSAGE = Patch("rpc.zmqrpc.Client", "send", "mask an exception on the worker, which knows the request")
RENDER_REPORT = _for_any_load("html", "render_template_from", "correct the HTML report, and mask its host")

# Sweeps.
FIRE_EVENT = Patch("event.EventHook", "fire", "keep a sweep's requests from the listeners")
END_LOAD = Patch("runners.Runner", "quit stop", "keep a swept task from ending the load")
TASK_WAIT = Patch("user.TaskSet", "_sleep", "skip the waits of a swept task")
TASK_QUEUE = Patch("user.TaskSet", "_task_queue", "run the tasks that a swept task schedules")
USER_STATE = Patch("user.User", "_state _group _greenlet _taskset_instance", "run a user's tasks one by one")

ALL = {name: value for name, value in globals().items() if isinstance(value, Patch)}


def require_names(*, has_user_file: bool) -> None:
    """Exit with one line if this Locust lacks a name that the load needs."""
    for patch in ALL.values():
        is_needed = has_user_file or not patch.only_for_files
        if is_needed and (name := next(patch.missing(), "")):
            problem = f"Locust {locust.__version__} has no {name}, which the plugin needs to {patch.purpose}"
            sys.exit(f"{problem}: install Locust {TESTED_VERSION}, or upgrade the plugin")


def listen_first(event: Any, listener: Callable[..., None]) -> None:
    event._handlers.insert(0, listener)


def _resolve(owner: str) -> Any:
    return pkgutil.resolve_name(f"locust.{owner}")


def _exists(owner: str, name: str) -> bool:
    try:
        found = _resolve(owner)
    except (ImportError, AttributeError):
        return False
    # An attribute of instances shows only in the code of their methods.
    methods = filter(inspect.isfunction, vars(found).values()) if inspect.isclass(found) else ()
    return hasattr(found, name) or any(name in method.__code__.co_names for method in methods)
