"""Reports the changed lines that Python 3.8 or later runs. It writes at once, so a kill or a fork loses nothing."""

from __future__ import annotations

import ast
import contextlib
import os
import sys
import threading
from collections.abc import Iterator
from types import CodeType, FrameType
from typing import Any

_FOLDER = os.path.dirname(__file__)
_NAMES = set(os.listdir(f"{_FOLDER}/wanted"))
_FUNCTIONS = (ast.FunctionDef, ast.AsyncFunctionDef)
_TOOL = 4
_waiting: dict[str, dict[tuple[Any, ...], tuple[range, int, str]]] = {}
"""By file, each report that is not yet due, with its statement's lines, its function's first line, and its scope."""


def _report(*fields: object) -> None:
    with contextlib.suppress(OSError), open(f"{_FOLDER}/report", "ab", buffering=0) as report:
        report.write("\t".join(map(str, fields)).encode() + b"\n")


def _statements(parent: ast.AST, start: int, name: str, scope: str) -> Iterator[tuple[ast.AST, range, int, str, str]]:
    """Yield each statement with its lines, its function and the name of its code object, before those within it."""
    for node in ast.iter_child_nodes(parent):
        function = start, name
        inner = node.name if isinstance(node, (*_FUNCTIONS, ast.ClassDef)) else scope
        if isinstance(node, (ast.stmt, ast.ExceptHandler)):
            first = min(each.lineno for each in [node, *getattr(node, "decorator_list", ())])
            function = (first, node.name) if isinstance(node, _FUNCTIONS) else function
            yield (node, range(first, (node.end_lineno or first) + 1), *function, inner)
        if not isinstance(node, ast.expr):
            yield from _statements(node, *function, inner)


def _never_runs(node: ast.AST) -> bool:
    is_docstring = isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant)
    is_annotation = isinstance(node, ast.AnnAssign) and node.value is None
    return is_docstring or is_annotation or isinstance(node, (ast.Global, ast.Nonlocal))


def _load(path: str) -> None:
    folder = f"{_FOLDER}/wanted/{os.path.basename(path)}"
    for number in os.listdir(folder):
        with open(f"{folder}/{number}", "rb") as wanted, open(path, "rb") as loaded:
            changed, source = wanted.readline().split(), wanted.read()
            if source != loaded.read():
                continue
        innermost = {line: each for each in _statements(ast.parse(source), 0, "", "<module>") for line in each[1]}
        for line in innermost.keys() & map(int, changed):
            node, lines, start, name, scope = innermost[line]
            if not _never_runs(node):
                _report("line", number, line, 0, start, name)
                _waiting[path]["line", number, line, 1, start, name] = lines, start, scope
        _report("loaded", number)


def _is_wanted(path: str) -> bool:
    if path not in _waiting:
        _waiting[path] = {}
        if os.path.basename(path) in _NAMES:
            with contextlib.suppress(OSError, SyntaxError, ValueError, RecursionError):
                _load(path)
    return bool(_waiting[path])


def _on_line(code: CodeType, line: int) -> None:
    waiting = _waiting[code.co_filename]
    # Other code objects run a function's first line too: to define it, or to evaluate its annotations.
    for fields, (lines, start, scope) in waiting.copy().items():
        if line in lines and code.co_name == scope and code.co_firstlineno >= start:
            waiting.pop(fields, None)
            _report(*fields)


def _monitor(monitoring: Any) -> None:
    def on_start(code: CodeType, _: int) -> object:
        if _is_wanted(code.co_filename):
            monitoring.set_local_events(_TOOL, code, monitoring.events.LINE)
        return monitoring.DISABLE

    def on_line(code: CodeType, line: int) -> object:
        _on_line(code, line)
        return monitoring.DISABLE

    monitoring.use_tool_id(_TOOL, "changed code")
    monitoring.register_callback(_TOOL, monitoring.events.PY_START, on_start)
    monitoring.register_callback(_TOOL, monitoring.events.LINE, on_line)
    monitoring.set_events(_TOOL, monitoring.events.PY_START)


def _trace() -> None:
    seen: set[object] = set()

    def on_call(frame: FrameType, *_: object) -> Any:
        return on_event if _is_wanted(frame.f_code.co_filename) else None

    def on_event(frame: FrameType, event: str, _: object) -> Any:
        place = frame.f_code.co_filename, frame.f_code, frame.f_lineno
        if event == "line" and place not in seen:
            seen.add(place)
            _on_line(*place[1:])
        return on_event

    def on_audit(event: str, _: object) -> None:
        """Notice another tracer, and threads that have none, such as those of uWSGI."""
        if sys.gettrace() is not on_call and event != "sys.settrace" and not (None in seen or sys.is_finalizing()):
            seen.add(None)
            _report("process", "python", os.getpid(), 0)

    threading.settrace(on_call)
    sys.settrace(on_call)
    sys.addaudithook(on_audit)


def _on_launch(event: str, arguments: tuple[Any, ...]) -> None:
    """Notice a launcher that puts a `sitecustomize` first. If that loads this one, its program reports again."""
    if event in ("os.exec", "subprocess.Popen"):
        folders = str((arguments[-1] or os.environ).get("PYTHONPATH", "")).partition(_FOLDER)[0].split(os.pathsep)
        if any(os.path.exists(f"{folder}/sitecustomize.py") for folder in folders if folder):
            _report("process", "python", os.getpid(), 0)


_IS_SUPPORTED = hasattr(sys, "addaudithook")  # since 3.8
_report("process", "python", os.getpid(), "inf" if _IS_SUPPORTED else 0)
if _IS_SUPPORTED:
    sys.addaudithook(_on_launch)
if hasattr(sys, "monitoring"):
    _monitor(sys.monitoring)
elif _IS_SUPPORTED:
    _trace()
# The image may have a module of this name too.
sys.path.remove(_FOLDER)
_own = sys.modules.pop(__name__)
try:
    __import__(__name__)
except ImportError:
    sys.modules[__name__] = _own
