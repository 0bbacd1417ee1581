"""What every audit offers to budgets, verdicts and reports. Pure."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from msgspec import Struct

from pytest_swarm.analysis.findings import RunFinding


class Audit(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The result of one check of a release. It is written to `summary.json` as it is, so it holds no secrets."""

    def metrics(self) -> Mapping[str, float]:
        """Return the measurements that no harm counts, such as a duration, by budget key."""
        return {}

    def findings(self) -> Sequence[RunFinding]:
        """Return why the run is unproven, and what it could not check."""
        return ()
