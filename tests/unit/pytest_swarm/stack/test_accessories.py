"""Which services are stores."""

import pytest

from pytest_swarm.stack.accessories import is_store


@pytest.mark.parametrize(
    ("ports", "expected"),
    [([3306, 33060], True), ([4369, 5671, 5672, 15691, 15692, 25672], True), ([4369], False), ([3306, 8000], False)],
)
def test_a_built_image_is_a_store_by_its_ports(ports: list[int], expected: bool) -> None:
    assert is_store({"image": "shop-db", "ports": [{"target": port} for port in ports]}) is expected
