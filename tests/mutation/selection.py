"""Finds the modules that decide the verdict, and the quick tests that must detect their mutants."""

from __future__ import annotations

import re
from pathlib import Path

ROOT = Path(__file__).parents[2]
PLUGIN_TESTS = Path("tests/plugin")
_UNIT_TESTS = Path("tests/unit")
_FUNCTION = re.compile(r"\b(def|lambda)\b")
"""Only functions are mutated."""
_PURE = r'\A""".* Pure\.'
_RULES = (
    # It counts a harm.
    ("**/ledger.py", ""),
    ("**/budget.py", ""),
    ("**/*.py", r"def metrics\(|\bBudgetCount\b"),
    # It makes a claim.
    ("verdict/claims.py", ""),
    ("**/*.py", r"\b(verdict(\.| import .*)claims|causes(\.| import .*)proof)\b|\b(Proof|Candidate|Reason)\("),
    # It decides what an audit contains, or whether a run is valid.
    ("checks/**/*.py", rf"{_PURE}|analysis\.audits"),
    ("analysis/*.py", _PURE),
    ("verdict/safety.py", ""),
    # It decides the result of a test or of the session.
    ("plugin/**/*.py", r"analysis\.audits|\.exitstatus = |pytest\.xfail\("),
)
"""Each rule is a pattern of files in the plugin, and a regular expression that their source must contain."""


def deciding_modules(root: Path = ROOT) -> list[Path]:
    found = {
        path.relative_to(root)
        for files, sign in _RULES
        for path in (root / "pytest_swarm").glob(files)
        if re.search(sign, source := path.read_text("utf-8")) and _FUNCTION.search(source)
    }
    return sorted(found)


def selections_for(module: Path, root: Path = ROOT) -> list[list[Path]]:
    """Return the test files to try in turn: the module's own, and then all that are near it. None is empty.

    The near ones are in the folder that mirrors the module's, or import it. Its own are in that folder, with its name.
    """
    files = sorted(
        path.relative_to(root) for top in (_UNIT_TESTS, PLUGIN_TESTS) for path in (root / top).rglob("test_*.py")
    )
    mirrors = [
        PLUGIN_TESTS if folder == Path("pytest_swarm/plugin") else _UNIT_TESTS / folder for folder in module.parents
    ]
    mirror = next((folder for folder in mirrors if any(file.parent == folder for file in files)), None)
    package = r"\.".join(module.parent.parts)
    importing = re.compile(rf"^ *from {package}(\.| import (\([^)]*|.*)\b){module.stem}\b", re.MULTILINE)
    near = [file for file in files if file.parent == mirror or importing.search((root / file).read_text("utf-8"))]
    own = [file for file in near if file.parent == mirror and f"_{module.stem}_" in f"{file.stem}_"]
    return [selection for selection in (own if own != near else [], near) if selection]
