"""The order of the explorer's steps, and when it stops."""

from collections import Counter

from pytest_swarm.checks.release.probes.replay.explorer.frontier import FRUITLESS_CLICKS, Frontier, WalkStep
from pytest_swarm.checks.release.probes.replay.explorer.model import Scope, Skip, Survey
from swarm_loadgen.crawl.elements import FormField, PageControl, PageLink

SITE = "http://127.0.0.1:8000"
FORM = PageControl(label="Save", method="POST", target=f"{SITE}/notes")


def seen(*paths: str, controls: tuple[PageControl, ...] = (), allow_writes: bool = True) -> Frontier:
    frontier = Frontier(SITE, Scope(allow_writes))
    frontier.see(Survey(f"{SITE}/", tuple(PageLink(SITE + path) for path in paths), controls), WalkStep(f"{SITE}/"))
    return frontier


def drain(frontier: Frontier) -> list[str]:
    done = []
    while step := frontier.next():
        done.append(step.clicks[-1].label if step.clicks else step.url.removeprefix(SITE))
        if not step.clicks:
            frontier.see(Survey(step.url), step)
        frontier.finish(step, 1.0, [], saw_new=False)
    return done


def test_new_routes_come_before_a_second_example_and_there_is_no_third() -> None:
    assert drain(seen("/n/1", "/n/2", "/n/3", "/logout", "/about")) == ["/n/1", "/about", "/n/2"]


def test_many_articles_do_not_delay_other_routes() -> None:
    articles = [f"/docs/{first}{second}" for first in "ghijk" for second in "ghijk"]
    assert drain(seen(*articles, "/settings")).index("/settings") < 15


def test_a_form_is_submitted_early_on_a_large_site() -> None:
    assert drain(seen(*(f"/{each}" for each in "ghijklmn"), controls=(FORM,))).index("Save") < 4


def test_without_writes_only_plain_links_are_followed_and_the_rest_is_counted() -> None:
    links = ("/orders/7", "/o?x=1", "/o;x=1", "/confirm/31365bce-8da9-4729-8ff3-aaa71d56b712", "/logout")
    frontier = seen(*links, controls=(FORM, PageControl(label="More")), allow_writes=False)
    frontier.add(PageLink(f"{SITE}/handled", has_handler=True))
    frontier.add(PageLink(f"{SITE}/printed", is_anchor=False))

    assert drain(frontier) == ["/orders/7"]
    assert Counter(frontier.skipped.values()) == {Skip.NOT_PLAIN: 5, Skip.DANGEROUS: 1, Skip.CONTROL: 2}


def test_patterns_include_and_exclude_links_but_never_a_destructive_one() -> None:
    frontier = Frontier(SITE, Scope(include=("/wiki*",), exclude=("/wiki/private/*", "/shop")))
    for path in ("/wiki?page=a", "/wiki?page=logout", "/wiki/private/a", "/shop", "/blog?page=a"):
        frontier.add(PageLink(SITE + path))
    assert drain(frontier) == ["/wiki?page=a"]


def test_pages_that_a_query_selects_are_routes_of_their_own() -> None:
    pages = [f"/index.php?page={each}" for each in ("home", "orders", "cart", "search", "help")]
    frontier = seen(*pages, "/index.php?page=2", "/index.php?page=3")

    assert drain(frontier) == [*pages, "/index.php?page=2"]
    assert list(frontier.skipped.values()) == [Skip.SIMILAR]


def test_similar_buttons_that_lead_nowhere_are_given_up() -> None:
    days = tuple(PageControl(label=day, shape="td day") for day in ("Mo", "Tu", "We", "Th", "Fr", "Sa"))
    assert len(drain(seen(controls=days))) == FRUITLESS_CLICKS


def test_a_dialog_is_submitted_while_it_is_open() -> None:
    button = PageControl(label="Add")
    frontier, step = seen("/about"), WalkStep(f"{SITE}/", (button,))
    frontier.see(Survey(step.url, controls=(button, FORM)), step, Survey(step.url, controls=(button,)))
    assert frontier.next() == WalkStep(step.url, (button, FORM))


def test_pages_are_opened_again_after_a_write() -> None:
    frontier = seen("/list")
    assert drain(frontier) == ["/list"]
    frontier.wrote(WalkStep(f"{SITE}/new", (FORM,)), f"{SITE}/")
    assert drain(frontier) == ["/", "/list"]


def test_a_page_that_fails_is_opened_once_more() -> None:
    frontier = Frontier("http://127.0.0.1:1", Scope(allow_writes=True))
    frontier.add(PageLink("http://127.0.0.1:1/admin/"))

    opened = []
    while step := frontier.next():
        opened.append(step.url)
        frontier.fail(step)

    assert opened == ["http://127.0.0.1:1/admin/"] * 2


def form_for(path: str) -> PageControl:
    return PageControl(label=f"Save {path}", method="POST", target=SITE + path, fields=(FormField(name="title"),))


def test_forms_come_before_further_lists_unless_nothing_may_be_written() -> None:
    paths = ("/reports", "/users", "/notes/7/edit", "/images/multiple/add/", "/post-new.php")
    assert drain(seen(*paths)) == [paths[3], paths[4], paths[2], *paths[:2]]
    assert drain(seen(*paths, allow_writes=False)) == list(paths)


def test_a_link_or_a_button_may_name_a_form_only_in_its_label() -> None:
    frontier = seen("/news", controls=(PageControl(label="More"), PageControl(label="Add a bill")))
    frontier.add(PageLink(f"{SITE}/editor", "New story"))
    assert drain(frontier)[:3] == ["Add a bill", "/editor", "/news"]


def test_a_form_is_submitted_at_once_and_then_its_resource_waits() -> None:
    frontier, form = seen("/about", "/notes/new", "/notes/7/edit", "/tags/7/edit"), form_for("/notes")
    opening = WalkStep(f"{SITE}/notes/new")
    assert frontier.next() == opening
    frontier.see(Survey(opening.url, controls=(form,)), opening)
    assert frontier.next() == WalkStep(opening.url, (form,))
    frontier.wrote(WalkStep(opening.url, (form,)), f"{SITE}/")
    assert drain(frontier)[:3] == ["/tags/7/edit", "/about", "/notes/7/edit"]


def test_the_edit_links_of_many_articles_do_not_delay_other_routes() -> None:
    links = [f"/docs/{first}{second}/edit" for first in "ghijk" for second in "ghijk"]
    done = drain(seen("/settings", *links))
    assert (done.index("/settings"), len(done)) == (3, 26)
