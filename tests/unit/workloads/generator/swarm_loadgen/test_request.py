"""What all requests of a load have in common."""

import pytest

from swarm_loadgen.request import Request


@pytest.mark.parametrize(
    ("host", "name"),
    [("shop.example", "shop.example"), ("shop.example:8443", "shop.example"), ("[::1]:8443", "::1"), ("[::1]", "::1")],
)
def test_the_host_header_names_the_server_without_its_port(host: str, name: str) -> None:
    assert Request(headers={"Host": host}).server_name == name
