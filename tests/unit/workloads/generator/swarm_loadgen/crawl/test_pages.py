"""What a page offers, and what is typed into its forms."""

import itertools
import json
from datetime import date

import pytest

from swarm_loadgen.crawl.addresses import Codes
from swarm_loadgen.crawl.offers import Offers
from swarm_loadgen.crawl.openapi import KnownValues

SITE = "http://shop.test"
TODAY = date(2030, 1, 2)


def offered(page):
    offers = Offers(SITE, KnownValues(), Codes(), lambda: None)
    forms = offers.learn(f"{SITE}/notes/", "text/html", page.encode(), TODAY)
    return [url.removeprefix(SITE) for url in offers.links], forms, offers


@pytest.mark.parametrize(
    ("page", "links"),
    [
        ('<a href="7#top">Seven</a><a href="?sort=name">Name</a>', ["/notes/7", "/notes/?sort=name"]),
        ('<div hx-get="/rows" data-url="/count"></div><script>get("/feed")</script>', ["/rows", "/count", "/feed"]),
        ('<form action="/search"><input name="q"></form>', ["/search?q=a"]),
        ('<a href="//other.test/">x</a><a href="http://shop.test.other.test/">x</a><a href="http://[">x</a>', []),
        ('<a href="/bye"><i></i>Sign out</a><a href="/users/7" data-method="delete">x</a><a href="/logout">x</a>', []),
        ('<a href="a">x</a><base target="_top"><base href="../app/"><base href="/other/">', ["/app/a"]),
        ('<base href="//other.test/"><a href="/a">x</a><form action="b"></form>', []),
        ('<base href="http://["><a href="a">x</a>', ["/notes/a"]),
        ('<form action="/search#results" method=""><input name="q"></form>', ["/search?q=a"]),
        ('<a href="/logo.png">x</a><a href="mailto:a@shop.test">x</a>', []),
    ],
)
def test_only_pages_of_the_site_that_keep_the_session_are_links(page, links):
    assert offered(page)[0] == links


@pytest.mark.parametrize(
    "content",
    [
        '<input type="hidden" name="_method" value="DELETE"><button>OK</button>',
        '<input type="submit" value="Remove">',
        '<button formaction="/notes/7/delete">OK</button>',
        '<button class="btn-danger">OK</button>',
    ],
)
def test_a_form_that_deletes_is_dangerous(content):
    (form,) = offered(f'<form method="post" action="/notes/7">{content}</form>')[1]

    assert form.is_dangerous


@pytest.mark.parametrize(
    "content",
    [
        '<input type="password" name="new"><button>Save</button>',
        "<button>Delete my account</button>",
        '<button formaction="/users/7/permissions">Save</button>',
        "<button>Abmelden</button>",
    ],
)
def test_a_form_that_may_end_the_session_is_left_out(content):
    assert offered(f'<form method="post" action="/notes/7">{content}</form>')[1] == []


def test_a_blank_form_is_filled_in_and_keeps_its_token():
    (form,) = offered("""<form method="post"><input type="hidden" name="token" value="t"><input name="title">
        <input type="email" name="to"><input name="off" disabled><input type="checkbox" name="urgent">
        <select name="kind"><option value="">None<option value="bug">Bug</select>
        <input type="radio" name="size" value="s"><input type="radio" name="size" value="m" checked>
        <button type="button">Cancel</button><button name="save" value="1" class="btn-block">Save</button></form>""")[1]

    assert form.target == f"{SITE}/notes/"
    assert dict(form.filled("word", TODAY)) == {
        "token": "t",
        "save": "1",
        "title": "word",
        "to": "word@example.com",
        "kind": "bug",
        "size": "m",
    }


def test_a_form_that_edits_something_gets_only_what_it_requires():
    (form,) = offered("""<form method="post"><input name="name" value="Shop"><input name="allowed_ip">
        <textarea name="reason" required></textarea><select name="tz"></select></form>""")[1]

    assert form.filled("word", TODAY) == [("name", "Shop"), ("allowed_ip", ""), ("reason", "word"), ("tz", "UTC")]


def test_new_routes_come_first_and_a_folder_of_articles_ends():
    articles = "".join(f'<a href="/wiki/{"-".join("a" * length)}">x</a>' for length in range(1, 50))
    offers = offered("".join(f'<a href="/notes/{number}">x</a>' for number in range(9)) + articles)[2]
    taken = []
    while link := offers.take(()):
        offers.note_request(link)
        taken.append(link.url.removeprefix(SITE))

    assert taken[:2] == ["/notes/0", "/wiki/a"]
    assert taken[31:] == ["/notes/1", "/notes/2"]


@pytest.mark.integration
def test_a_long_list_leaves_room_for_the_rest_of_the_site():
    rows = "".join(f'<a href="/notes/{number}">x</a>' for number in range(3000))
    names = ("".join(letters) for letters in itertools.product("ghijklmnopqrst", repeat=3))
    articles = "".join(f'<a href="/wiki/{name}">x</a>' for name in names)

    links = offered(f'{rows}{articles}<a href="/notes/new">x</a><a href="/cart">x</a>')[0]

    assert len(links) == 1002
    assert links[-2:] == ["/notes/new", "/cart"]


def test_taking_every_link_takes_linear_work():
    class NothingLeftOut(set):
        lookups = 0

        def __contains__(self, route):
            self.lookups += 1
            return False

    offers = offered("".join(f'<a href="/admin/{"x" * length}">x</a>' for length in range(1, 401)))[2]
    left_out = NothingLeftOut()

    assert len(list(iter(lambda: offers.take(left_out), None))) == 400
    assert left_out.lookups == 400


def test_the_server_of_a_document_is_relative_to_its_address():
    document = {"openapi": "3.1.0", "servers": [{"url": "."}], "paths": {"/orders": {"get": {}}}}
    offers = offered("")[2]

    offers.learn(f"{SITE}/v1/openapi.json", "application/json", json.dumps(document).encode(), TODAY)
    offers.add_operations(guesses=False)

    assert list(offers.links) == [f"{SITE}/v1/orders"]
