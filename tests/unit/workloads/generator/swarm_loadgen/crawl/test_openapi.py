"""The addresses of an OpenAPI document's reads."""

import pytest

from swarm_loadgen.crawl.openapi import KnownValues, folders_of, reads

SITE = "http://shop.test"


def urls(paths, *, guesses=False, **document):
    known = KnownValues()
    list(known.learn(f"{SITE}/api/categories/", {"results": [{"id": 5, "slug": "a/b", "owner": {"id": 9}}]}))
    found = reads({"paths": paths, **document}, f"{SITE}/docs/v1/openapi.json", known, guesses=guesses)
    return list(dict.fromkeys(url.removeprefix(SITE) for url, _ in found))


@pytest.mark.parametrize(
    ("path", "expected"),
    [
        ("/categories/{id}", ["/categories/5"]),
        ("/lists/{categoryId}/owners/{pk}", ["/lists/5/owners/9"]),
        ("/pages/{slug}", ["/pages/a%2Fb"]),
        ("/orders/{id}", []),
    ],
)
def test_a_parameter_gets_the_values_of_its_own_resource(path, expected):
    assert urls({path: {"get": {}}}) == expected


def test_an_unknown_parameter_is_guessed_and_a_write_is_never_sent():
    assert urls({"/orders/{id}": {"get": {}}, "/orders": {"post": {}}}, guesses=True) == ["/orders/1"]


def test_a_required_query_and_the_prefix_come_from_the_document_but_not_its_host():
    parameter = {"name": "kind", "in": "query", "required": True, "schema": {"enum": ["open"]}}
    paths = {"/orders": {"get": {"parameters": [{"$ref": "#/shared/kind"}, {"name": "page", "in": "query"}]}}}

    assert urls(paths, shared={"kind": parameter}, servers=[{"url": "https://other.test/v2"}]) == [
        "/v2/orders?kind=open"
    ]


@pytest.mark.parametrize(
    ("document", "prefix"),
    [
        ({}, ""),
        ({"basePath": "/v2"}, "/v2"),
        ({"basePath": "v2/"}, "/v2"),
        ({"servers": [{"url": "."}]}, "/docs/v1"),
        ({"servers": [{"url": "../api"}]}, "/docs/api"),
        ({"servers": [{"url": "//other.test"}]}, ""),
        ({"servers": [{"url": "/{v}/{v}", "variables": {"v": {"default": 2}}}]}, "/2/2"),
        ({"servers": [{"url": "{root}/v1", "variables": {"root": {"default": "https://other.test/a"}}}]}, "/a/v1"),
        ({"servers": [{"url": "/v1{x}", "variables": {"x": None}}]}, "/v1"),
    ],
)
def test_a_server_gives_only_its_path(document, prefix):
    assert urls({"/orders": {"get": {}}}, **document) == [f"{prefix}/orders"]


def test_a_path_and_an_operation_may_have_their_own_servers():
    own = {"servers": [{"url": "/path"}]}
    paths = {"/a": {"get": {}, **own}, "/b": {"get": {"servers": [{"url": "/operation"}]}, **own}}

    assert urls(paths, servers=[{"url": "/all"}]) == ["/path/a", "/operation/b"]


@pytest.mark.parametrize(
    "stated",
    [
        {"schema": {"examples": ["shoes", "hats"]}},
        {"schema": {"const": "shoes"}},
        {"examples": {"remote": {"externalValue": "https://other.test/"}, "usual": {"value": "shoes"}}},
        {"examples": {"usual": {"$ref": "#/shared"}}},
    ],
)
def test_a_parameter_gets_its_example(stated):
    get = {"parameters": [{"name": "q", "in": "query", "required": True, **stated}]}

    assert urls({"/search": {"get": get}}, shared={"value": "shoes"}) == ["/search?q=shoes"]


def test_a_malformed_document_yields_what_it_can():
    paths = {"/a": {"get": {"parameters": [3, {"$ref": "#/no/such"}]}, "parameters": 1}, "/b": [], "c": {"get": 1}}

    assert urls(paths, servers="x") == ["/a"]


def test_the_document_is_sought_in_the_folders_of_the_api():
    assert folders_of([f"{SITE}/api/v1/orders/7"]) == ["/", "/api/", "/api/v1/"]


def test_links_in_json_are_whole_values_or_part_of_a_fragment():
    content = {"next": "/rows?page=2", "html": '<a href="/log" :href="row.url">More</a>', "text": "/ is a slash"}

    assert list(KnownValues().learn(f"{SITE}/rows", content)) == [f"{SITE}/rows?page=2", f"{SITE}/log"]
