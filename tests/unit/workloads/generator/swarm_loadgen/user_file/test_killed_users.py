"""gevent drops the arguments of a greenlet as soon as it is killed, although it may still finish a request."""

from types import SimpleNamespace as Fake

import pytest


class KilledGreenlet:
    args = ()
    dead = False


@pytest.fixture
def runner(monkeypatch):
    monkeypatch.setenv("LOCUST_SKIP_MONKEY_PATCH", "1")  # or the import lets gevent patch this whole process
    return Fake(user_greenlets=[KilledGreenlet()], environment=Fake(shape_class=None))


@pytest.mark.integration
def test_a_killed_user_is_neither_starting_nor_counted(runner):
    from swarm_loadgen.user_file.users import Users

    users = Users(runner)

    assert not users.is_starting(runner.user_greenlets[0])
    assert users.counts() == Users(Fake(user_greenlets=[], environment=runner.environment)).counts()
