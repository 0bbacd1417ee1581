"""No version that may run in a twin gets a writable mount of the stack."""

from types import SimpleNamespace as Fake

import pytest

from pytest_swarm.checks.release.stages.swarm.blueprint import PrivateData
from pytest_swarm.checks.release.stages.swarm.private_stack import PrivateStack
from pytest_swarm.cluster.services.service_spec import mounts_of


def spec(version):
    mount = {"Type": "bind", "Source": f"/checkouts/{version}", "Target": "/app"}
    return {"Name": "shop_web", "TaskTemplate": {"ContainerSpec": {"Mounts": [mount]}}}


@pytest.mark.parametrize(("first", "later"), [("old", "new"), ("new", "old")])
def test_the_other_version_gets_a_copy_of_its_own_mount(first, later):
    release = Fake(services={}, migrations=[], changes={"web": Fake(old_spec=spec("old"), new_spec=spec("new"))})
    snapshot = Fake(completed=lambda _, own: own)
    twin = PrivateStack(Fake(nodes=[]), release, {"web": spec(first)}, PrivateData(None, (), False, 0.0, snapshot))

    (mount,) = mounts_of(twin._private(spec(later), {}))

    assert (mount["Type"], mount["Source"].startswith("fresh")) == ("volume", True)
