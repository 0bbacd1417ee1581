from pathlib import Path

import pytest

SHOPPERS = Path(__file__).with_name("shoppers.py")
IMAGES = {"2": "shop:2", "bad": "fresh-project-shop:bad"}

# The shop exits at once on SIGTERM.
pytestmark = [pytest.mark.cluster, pytest.mark.loss_budget(abandoned="any")]


@pytest.mark.parametrize("version", ["2", "bad"])
def test_update_loses_nothing(swarm, load, version):
    shop = swarm.deploy("shop:1", command=["/shop"], replicas=2, publish={8080: 8080}, order="start-first")

    with load(shop, locustfile=SHOPPERS, users=5) as run:
        shop.update(image=IMAGES[version])

    assert run.versions == {"1", version}
