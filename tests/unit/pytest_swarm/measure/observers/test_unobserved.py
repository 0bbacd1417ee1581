from unittest.mock import Mock

import pytest

from pytest_swarm.analysis.causes.causes import Cause, with_unobserved
from pytest_swarm.cluster.inspection_errors import NoSuchNode
from pytest_swarm.measure.observers.outgoing import read_outgoing
from pytest_swarm.measure.observers.unobserved import Unobserved
from tests.unit.pytest_swarm import proofs

TASK = {"Status": {"ContainerStatus": {"PID": 7}}}


def failing_swarm(error: Exception) -> Mock:
    return Mock(node_of=Mock(side_effect=error))


@pytest.mark.parametrize("error", [RuntimeError, ConnectionError, NoSuchNode])
def test_the_main_cause_names_a_failed_inspection_once(error: type[Exception]) -> None:
    unobserved = Unobserved()
    causes = [proofs.found(cause, 1, (), "") for cause in (Cause.UNEXPLAINED, Cause.PROXY)]

    read_outgoing(failing_swarm(error("no secret")), [TASK, TASK], unobserved)
    main, other = with_unobserved(causes, {"web": unobserved.reasons}, lambda text: text.replace("secret", "***"))

    assert main.evidence == (("gap", "the connections of web could not be read: no ***"),)
    assert other == causes[1]


@pytest.mark.parametrize("mistake", [AttributeError, KeyError, TypeError, ValueError])
def test_a_mistake_in_an_observer_is_raised(mistake: type[Exception]) -> None:
    with pytest.raises(mistake):
        read_outgoing(failing_swarm(mistake()), [TASK], Unobserved())
