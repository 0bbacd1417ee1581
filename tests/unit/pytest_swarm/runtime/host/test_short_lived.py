"""A container for one job is removed, whatever happens."""

import signal
from unittest.mock import Mock

import pytest

from pytest_swarm.runtime.host.short_lived import short_lived_container


def test_an_interrupt_while_the_engine_makes_it_leaves_no_container() -> None:
    client, made = Mock(), Mock()

    def create(*_: object, **__: object) -> Mock:
        signal.raise_signal(signal.SIGINT)
        return made

    client.containers.create.side_effect = create
    with pytest.raises(KeyboardInterrupt), short_lived_container(client, "image"):
        pytest.fail("the job began")
    made.remove.assert_called_once_with(force=True, v=True)


def test_a_failed_job_leaves_no_container() -> None:
    client = Mock()
    with pytest.raises(RuntimeError), short_lived_container(client, "image") as container:
        raise RuntimeError
    container.remove.assert_called_once_with(force=True, v=True)
