"""Each fault has a scene that shows it, and near misses in which one observation refutes it."""

import pytest

from pytest_swarm.analysis.causes.blame import blames_of
from tests.unit.pytest_swarm.analysis.causes import proxy_scenes, service_scenes
from tests.unit.pytest_swarm.analysis.causes.scenes import loss_in

CASES = service_scenes.CASES | proxy_scenes.CASES


@pytest.mark.parametrize(("settings", "cause", "is_shown"), CASES.values(), ids=CASES)
def test_a_fault_is_reported_unless_something_refutes_it(settings, cause, is_shown):
    loss = loss_in(settings)

    (blame,) = [blame for blame in blames_of([loss.run], {}) if loss.entry in [each.entry for each in blame.losses]]

    causes = [blame.cause, *(rival.cause for rival in blame.rivals.values())]
    assert (cause in causes) == is_shown, [each.code for each in causes]
