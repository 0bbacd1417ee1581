"""A DNS response may name a container that started while the query was in flight."""

import pytest

from pytest_swarm.cluster.dns.ledger import Life, Sample, check_responses


@pytest.mark.parametrize(
    ("started", "wrong"),
    [(0.9, 0), (1.1, 0), (1.2, 0), (1.3, 1)],
    ids=["before the query", "during the query", "with the response", "after the response"],
)
def test_an_address_is_wrong_only_if_its_container_started_after_the_response(started: float, wrong: int) -> None:
    sample = Sample("n1", asked=1.0, answered=1.2, code=0, ttl=1, addresses=("10.0.0.2",))

    assert check_responses([sample], [Life("10.0.0.2", "web.1", started=started)]).wrong_answers == wrong
