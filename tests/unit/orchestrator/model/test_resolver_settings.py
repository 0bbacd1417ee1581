"""Parsing and rendering of resolv.conf."""

import pytest

from orchestrator.model.resolver_settings import ResolverSettings, parse_resolv_conf, render_resolv_conf

NODE = ResolverSettings(("192.0.2.1",), ("corp.example",), ("timeout:2",))


def test_parsing_matches_the_c_library() -> None:
    text = (
        "# made by hand\ndomain x\nsearch a.example b.example\nnameserver 127.0.0.11\nnameserver nonsense\n\n"
        "nameserver\nnameserver fd00::1\nnameserver 1.1.1.1\nnameserver 2.2.2.2\noptions rotate\noptions ndots:1\n"
    )
    assert parse_resolv_conf(text) == ResolverSettings(
        ("127.0.0.11", "fd00::1", "1.1.1.1"), ("a.example", "b.example"), ("rotate", "ndots:1")
    )
    assert parse_resolv_conf("") == ResolverSettings()


@pytest.mark.parametrize(
    ("own", "lines"),
    [
        (ResolverSettings(), ["search corp.example", "options timeout:2 ndots:0"]),
        (ResolverSettings(search=("a.org", "b.org")), ["search a.org b.org", "options timeout:2 ndots:0"]),
        (ResolverSettings(search=(".",), options=("ndots:2", "rotate")), ["options ndots:2 rotate"]),
        (
            ResolverSettings(("10.0.1.2", "10.0.2.2", "10.0.3.2", "10.0.4.2"), (".",)),
            ["nameserver 10.0.1.2", "nameserver 10.0.2.2", "nameserver 10.0.3.2", "options timeout:2 ndots:0"],
        ),
    ],
)
def test_unset_settings_are_inherited_from_the_node(own: ResolverSettings, lines: list[str]) -> None:
    assert render_resolv_conf(own, NODE).splitlines() == lines


def test_empty_settings_render_only_ndots() -> None:
    assert render_resolv_conf(ResolverSettings(), ResolverSettings()) == "options ndots:0\n"
