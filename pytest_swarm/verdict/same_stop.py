"""Gives a stop one explanation and one value, where both the load and the shutdown check have met it. Pure."""

from __future__ import annotations

from pytest_swarm.analysis.audits.shutdown import ShutdownAudit
from pytest_swarm.analysis.causes.advice import Cause
from pytest_swarm.analysis.causes.fixes import ALTERNATIVE
from pytest_swarm.verdict.drafts import Draft
from pytest_swarm.verdict.wording import capitalized

_AT_A_STOP = (Cause.STOPPED_BUSY.code, Cause.ERRORS_WHILE_STOPPING.code)
_GRACE = "stop_grace_period"
_WRAPPER = "trap '"


def with_one_explanation(drafts: list[Draft], audit: ShutdownAudit) -> list[Draft]:
    """The check has watched the processes, so its diagnosis replaces what the load infers from the exit."""
    fault = audit.fault
    if fault is None:
        return drafts
    own = [draft for draft in drafts if draft.service == audit.service]
    at_stop = [draft for draft in own if draft.code in _AT_A_STOP]
    checked = next((draft for draft in drafts if draft.title == capitalized(audit.headline)), None)
    if checked is None:
        for draft in at_stop if fault.is_certain else ():
            draft.add("seen", f"the shutdown check found that {fault.title}")
            draft.fix, draft.config = _with_grace(fault.fix, fault.config, draft)
        return drafts
    for draft in at_stop:
        checked.absorb(draft)
        checked.fix, checked.config = _with_grace(checked.fix, checked.config, draft)
    for draft in own:
        if draft.code == Cause.PROXY.code and (_WRAPPER in fault.config or _GRACE in fault.config):
            _keep_one_pause(draft, checked, fault.in_code)
    return [draft for draft in drafts if draft not in at_stop]


def _with_grace(fix: str, config: str, of_load: Draft) -> tuple[str, str]:
    """Keep the load's grace period if the check names none: a repaired server still needs the time."""
    if _GRACE in config or _GRACE not in of_load.config:
        return fix, config
    return f"{fix.rstrip('.:')}. Its requests also need a longer grace period:", f"{config}\n{of_load.config}".strip()


def _keep_one_pause(stale: Draft, checked: Draft, repair: str) -> None:
    """A service has one entrypoint and one grace period."""
    stale.config = stale.config.partition(ALTERNATIVE)[0]
    if _WRAPPER not in stale.config:
        return
    if _WRAPPER in checked.config:
        checked.fix = f"{repair} The pause for the proxy also lets short requests end first.".strip()
        checked.config = ""
    else:
        checked.fix = f"Add the pause for the proxy to this grace period. {checked.fix}"
