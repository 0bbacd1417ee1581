"""A failed history is an expected failure only if its marker accepts every cause."""

from types import SimpleNamespace as Fake

import pytest

from pytest_swarm.measure.failure_causes import FailureCause
from pytest_swarm.plugin.search import causes


@pytest.mark.parametrize(
    ("accepted", "reason"), [([], None), (["lost"], None), (["lost", "policy"], "policy: known; lost: known")]
)
def test_one_accepted_cause_does_not_accept_the_others(monkeypatch, accepted, reason):
    monkeypatch.setattr(causes, "history_of", lambda _: Fake(accept=dict.fromkeys(accepted, "known")))
    monkeypatch.setattr(causes, "causes_of", lambda *_: [FailureCause(name, name, name) for name in ("policy", "lost")])
    item = Fake(stash=pytest.Stash())

    try:
        causes.xfail_if_accepted(item, AssertionError())
    except pytest.xfail.Exception as expected:
        found = expected.msg
    else:
        found = None

    assert (found, sorted(item.stash[causes.ACCEPTED_KEY])) == (reason, accepted)
