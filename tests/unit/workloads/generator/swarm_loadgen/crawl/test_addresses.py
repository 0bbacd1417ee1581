"""Which addresses are pages, and which share a route."""

import pytest

from swarm_loadgen.crawl.addresses import page_address, route_of, with_query

SITE = "http://127.0.0.1:8000"


@pytest.mark.parametrize(
    ("path", "route"),
    [
        ("", "/"),
        ("/notes/12/edit?tab=1#top", "/notes/{id}/edit"),
        ("/checks/31365bce-8da9-4729-8ff3-aaa71d56b712/", "/checks/{id}/"),
        ("/ann/zqxabcdef/issues", "/ann/{id}/issues"),
        ("/badge/C2_Z6dsK-2.json", "/badge/{id}"),
        ("/#/experiments/4?view=all", "/#/experiments/{id}"),
        ("/api/v3/oauth2/feedback", "/api/v3/oauth2/feedback"),
    ],
)
def test_ids_are_collapsed(path: str, route: str) -> None:
    assert route_of(SITE + path) == route


@pytest.mark.parametrize("rest", ["1/", "@127.0.0.2/", "/backup.tar.gz", "/logo.svg?v=1", "/notes/%3Cid%3E", "/n/:id"])
def test_other_origins_downloads_and_templates_are_not_pages(rest: str) -> None:
    assert page_address(SITE + rest, SITE) is None


def test_a_fragment_is_kept_only_if_it_is_a_route() -> None:
    assert [page_address(f"{SITE}/#{each}", SITE) for each in ("top", "/notes")] == [f"{SITE}/", f"{SITE}/#/notes"]


def test_a_search_without_fields_is_its_own_page() -> None:
    assert with_query(f"{SITE}/users?page=2", []) == f"{SITE}/users"
