"""Describes the machines of a result page. Pure."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Sequence

_WITH_REMARK = re.compile(r"(.*?\d+) processors,? ?(.*)")


def describe_machines(runs: Sequence[str]) -> str:
    """Finish "Measured on ...". Each run stores its machine with a remark; name each machine once."""
    parts = [(f"{found[1]} CPUs", found[2]) if (found := _WITH_REMARK.match(each)) else (each, "") for each in runs]
    machines = " and on ".join(dict.fromkeys(machine for machine, _ in parts))
    remarks = Counter(remark for _, remark in parts if remark)
    notes = (f"CPU use in {count} of {len(runs)} runs: {remark}." for remark, count in remarks.most_common())
    return "\n".join([f"{machines}.", *notes])
