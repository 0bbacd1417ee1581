"""What the samples of RabbitMQ's queues mean."""

from __future__ import annotations

import pytest

from pytest_swarm.checks.release.observers.jobs.brokers.rabbitmq_samples import Depth, sample_of, states_of
from pytest_swarm.checks.release.observers.jobs.brokers.states import QueueState


def test_a_sample_counts_only_if_it_is_complete() -> None:
    output = "a warning\nqueue Lw== bWFpbA== 3 1\nqueue ZXU= bWFpbA== 0 0\nqueue Lw== ZG93bg== '' ''\n"
    assert sample_of(output) is None
    assert sample_of(f"{output}sampled\n") == {"mail": Depth(3, 1), "mail (vhost eu)": Depth(0, 0)}


@pytest.mark.parametrize(
    ("depths", "expected"),
    [
        pytest.param([(0, 1)], (0, False, True), id="idle"),
        pytest.param([(2, 0), (2, 0)], (2, False, False), id="retired"),
        pytest.param([(2, 0), (3, 0)], (3, True, False), id="growing"),
        pytest.param([None, (3, 0)], (3, True, False), id="new"),
        pytest.param([(2, 0), (1, 0), (3, 0)], (3, True, True), id="polled"),
    ],
)
def test_the_state_of_a_queue(depths: list[tuple[int, int] | None], expected: tuple[int, bool, bool]) -> None:
    samples = [{"mail": Depth(*depth)} if depth else {} for depth in depths]
    assert states_of(samples) == [("mail", QueueState(*expected))]
