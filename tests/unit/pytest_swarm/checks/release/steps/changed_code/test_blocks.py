"""What the verdict says of a diff. A line that begins with `!` has not run."""

import ast

import pytest

from pytest_swarm.analysis.audits.release.changed_code import ChangedCodeAudit, ChangedSource
from pytest_swarm.checks.release.steps.changed_code.coverage import FileChange, HookReports

pytestmark = pytest.mark.integration  # git compares the versions
CASES = {
    "Ran 0 of 1 changed function; not run: a branch of `order` (a.py:4).": """\
  def order(form):
      total = 20
 +    if form:
!+        rate = RATES[form]
!+        total -= rate
      return total
""",
    "Ran 0 of 1 changed function; not run: `gap` (a.py:2).": """\
! def gap(times):
 -    if not times:
 -        return 0
!     return 1 / len(times)
""",
    "Ran 0 of 1 changed function; not run: `pay` (a.py:3).": """\
  def pay(order):
      if order:
!         charge()
 -        notify()
      return 1
""",
    "Ran 1 of 1 changed function.": """\
 -@login_required
  def page():
      return 1
""",
    "The changed lines are outside any function.": """\
 +from shop import (
 +    orders,
 +)
  class Order:
 -    @property
 -    def is_paid(self):
 -        return True
!     def is_late(self):
!         return False
""",
    "The changed code is not traced: a.py:2.": """\
  LIMITS = {
 -    "day": 1,
      "week": 7,
  }
""",
    "Ran 1 of 1 changed function; not traced: a.py:1.": """\
 +RATE = 2
 +def tax(
 +    cents,
 +):
 +    note = '''
 +free text
 +'''
 +    return round(
 +        cents * RATE
 +    )
""",
    "Ran 0 of 2 changed functions; unknown: `compute` (a.py:2), `prices` (a.py:5).": """\
! def compute():
!+    return 1
  def prices():
      if not cache.get("prices"):
!+        cache.set("prices", compute())
""",
    "Ran 0 of 2 changed functions; not run: `refund` (a.py:5); unknown: `purge` (a.py:2).": """\
! def purge():
!+    return 1
! @functools.lru_cache
! def refund():
!+    return 2
  threading.Timer(30, purge).start()
""",
}


@pytest.mark.parametrize("sentence", CASES)
def test_a_diff_is_counted_in_blocks(sentence):
    lines = CASES[sentence].splitlines()
    old, new = ([line for line in lines if line[1] != sign] for sign in "+-")
    before, after = ("".join(f"{line[2:]}\n" for line in version).encode() for version in (old, new))
    change = FileChange(ChangedSource("a.py", before, after))
    owners = {}
    for node in (node for node in ast.walk(ast.parse(after)) if isinstance(node, ast.FunctionDef)):
        start = min(each.lineno for each in (node, *node.decorator_list))
        owners |= dict.fromkeys(range(start, node.end_lineno + 1), f"{start}\t{node.name}")
    top_level = "0\t"
    report = [f"line\t0\t{at}\t{int(new[at - 1][0] != '!')}\t{owners.get(at, top_level)}\n" for at in change.lines]

    traced = change.traced(0, HookReports({"web": "".join([*report, "loaded\t0\n"])}), "", str)

    assert str(ChangedCodeAudit(files=(traced,))) == sentence


def test_a_new_function_does_not_change_the_next_one():
    head, added, tail = (
        "class A:\n    a = 1\n\n",
        "    @property\n    def b(self): ...\n\n",
        "    @property\n    def c(self): ...\n",
    )

    assert FileChange(ChangedSource("a.py", (head + tail).encode(), (head + added + tail).encode())).lines == [4, 5]
