"""Reads the output of the gate's parts, and sums it up."""

from __future__ import annotations

import dataclasses
import re
from collections import Counter
from collections.abc import Sequence

_SUMMARY = re.compile(r"^(?:=+ )?(\d+ \w+(?:, \d+ \w+)*) in [\d.]+s", re.MULTILINE)
_PERCENT = re.compile(r"\[ *(\d+%)\]$", re.MULTILINE)


@dataclasses.dataclass(frozen=True)
class Result:
    name: str
    failure: str = ""
    """Why the part broke, such as "exit status 1". It may break without a failed test."""
    output: str = ""
    seconds: float = 0.0

    @property
    def counts(self) -> Counter[str]:
        # A failed test may show the summary of another pytest, so only the last one counts.
        summaries = _SUMMARY.findall(self.output)
        pairs = map(str.split, summaries[-1].split(", ")) if summaries else ()
        return Counter({word: int(count) for count, word in pairs})

    def __str__(self) -> str:
        state = f"BROKEN ({self.failure})" if self.failure else "ok"
        return f"{self.name}: {state} after {self.seconds:.0f} s; {_listed(self.counts)}".removesuffix("; ")


def progress_of(output: str) -> str:
    """Return pytest's latest percentage, or ""."""
    return "".join(_PERCENT.findall(output)[-1:])


def closing_line(results: Sequence[Result], seconds: float) -> str:
    """Sum up all tests in pytest's words, after the names of the parts that broke."""
    counts = sum((result.counts for result in results), Counter[str]())
    total = f"{_listed(counts) or 'no tests ran'} in {seconds:.2f}s"
    broken = [f"{result.name} ({result.failure})" for result in results if result.failure]
    return f"BROKEN: {', '.join(broken)}; {total}" if broken else total


def _listed(counts: Counter[str]) -> str:
    words = sorted(counts, key=lambda word: (word != "failed", word != "passed", word))
    return ", ".join(f"{counts[word]} {word}" for word in words)
