"""The stand-in learns from the engine's log which endpoints to read."""

from unittest import mock

import pytest

from pytest_swarm.cluster.balancer import __main__ as program
from pytest_swarm.cluster.balancer.__main__ import Balancer
from pytest_swarm.cluster.balancer.endpoints import Endpoint
from pytest_swarm.cluster.balancer.engine import Diagnostics

FIRST, SECOND = (Endpoint("10.0.1.2", f"10.0.1.{number}") for number in (3, 4))


def binding(verb, caller, key):
    return f'level=debug msg="{verb}ServiceBinding from {caller} START for web {key} p:0xc0 nid:net1 skey:{{s }}"\n'


class Node:
    def __init__(self):
        self.table = {}
        self.engine, self.kernel = mock.Mock(), mock.Mock()
        self.engine.endpoint.side_effect = lambda network, key: self.table.get(key)
        self.balancer = Balancer(self.engine, self.kernel)

    def after(self, lines):
        self.balancer.learn(lines)
        self.balancer.synchronize()
        return self.kernel.apply.call_args.args[0].get("lb_net1", [])


def test_only_the_endpoints_that_have_changed_are_read():
    node = Node()
    node.table = {"a": FIRST, "b": SECOND}
    assert node.after(binding("add", "handleEpTableEvent", "a")) == [FIRST]
    assert node.after(binding("add", "handleEpTableEvent", "b")) == [FIRST, SECOND]
    del node.table["a"]
    assert node.after(binding("rm", "handleEpTableEvent", "a")) == node.after("") == [SECOND]
    assert node.engine.endpoint.call_count == 3


def test_the_nodes_own_task_enters_the_table_after_its_binding():
    node = Node()
    assert node.after(binding("add", "addServiceInfoToCluster", "a")) == []
    node.table["a"] = FIRST
    assert node.after('msg="addServiceInfoToCluster END for web a"') == [FIRST]


def test_a_failed_read_is_repeated_and_a_restarted_engine_is_asked_again():
    node = Node()
    node.engine.endpoint.side_effect = [OSError, FIRST, None]
    with pytest.raises(OSError):  # noqa: PT011
        node.after(binding("add", "handleEpTableEvent", "a"))
    assert node.after("") == [FIRST]
    assert node.after("API listen on /run/docker.sock") == []


def test_an_endpoint_is_read_by_the_route_that_takes_the_tables_lock():
    with mock.patch.object(Diagnostics, "_get", return_value={"details": {"error": "not found"}}) as get:
        assert Diagnostics(0, "").endpoint("net1", "a") is None

    assert get.call_args.args[0].startswith("/getentry?")


def test_a_change_is_confirmed_by_a_prompt_second_pass():
    """A decision that was logged just before the read otherwise seemed to wait 5 s, which made the run invalid."""
    parts = dict.fromkeys(("EngineLog", "Nftables", "Diagnostics", "Namespaces"), mock.DEFAULT)
    with mock.patch.multiple(program, **parts) as mocks:
        mocks["Diagnostics"]().endpoint.return_value = FIRST
        log = mocks["EngineLog"]()
        log.read.side_effect = [binding("add", "handleEpTableEvent", "a"), EOFError]
        with pytest.raises(EOFError):
            program.main(0, "")

    assert log.wait.call_args.args[0] < 0.1
