"""Recognizing a login form and its outcome."""

import pytest

from pytest_swarm.checks.release.probes.replay.explorer import Login
from pytest_swarm.checks.release.probes.replay.explorer.login_form import (
    carries,
    credentials,
    failure,
    login_links,
    password_form,
    user_form,
)
from pytest_swarm.checks.release.probes.replay.explorer.model import Survey
from swarm_loadgen.crawl.elements import FormField, PageControl, PageLink

LOGIN = Login("ann", 's3 "é"')
EMAIL, PASSWORD = FormField(1, "email", "email"), FormField(2, "password", "password")
FORM = PageControl(label="Log in", method="POST", fields=(EMAIL, PASSWORD))
PAGE = Survey("http://127.0.0.1/login", controls=(FORM,))


def test_the_login_form_is_chosen_among_others() -> None:
    others = (
        PageControl(label="Sign up", method="POST", fields=(EMAIL, PASSWORD)),
        PageControl(label="Email me a link", method="POST", fields=(EMAIL,)),
        PageControl(label="Show password", fields=FORM.fields),
    )
    assert password_form(Survey(controls=(*others, FORM))) is FORM
    assert password_form(Survey(controls=others)) is None
    assert credentials(FORM, LOGIN) == {1: "ann", 2: LOGIN.password}


@pytest.mark.parametrize(
    ("label", "action", "page", "is_login"),
    [
        ("Continue", "/session", "/login", True),
        ("Zaloguj", "/users/sign_in", "/", True),
        ("Sign in", "/session/create", "/", True),
        ("Delete my account", "/account/delete", "/account", False),
        ("Confirm", "/account", "/account", False),
        ("Start now", "/start", "/login", False),
        ("Continue", "/signup", "/login", False),
        ("Sign in", "/account/delete", "/login", False),
        ("Change login", "/me", "/me", False),
    ],
)
def test_a_form_with_a_password_must_say_that_it_logs_in(label: str, action: str, page: str, is_login: bool) -> None:
    form = PageControl(label=label, method="POST", target=f"http://127.0.0.1{action}", fields=FORM.fields)
    assert (password_form(Survey(f"http://127.0.0.1{page}", controls=(form,))) is form) is is_login


@pytest.mark.parametrize(
    ("label", "is_login"), [("Log in", True), ("Continue", True), ("Turn off two-step sign-in", False), ("OK", False)]
)
def test_a_form_without_a_user_needs_a_clear_label(label: str, is_login: bool) -> None:
    form = PageControl(label=label, method="POST", target="http://127.0.0.1/sign-in/mfa", fields=(PASSWORD,))
    assert (password_form(Survey("http://127.0.0.1/", controls=(form,))) is form) is is_login


def test_a_link_to_the_login_is_followed_without_its_query_and_handler() -> None:
    link = PageLink("http://127.0.0.1/user/login?redirect_to=%2f", has_handler=True)
    assert login_links(Survey(links=(link,))) == [PageLink("http://127.0.0.1/user/login")]


def test_a_lone_address_field_is_a_first_step_only_on_a_login_page() -> None:
    form = PageControl(label="Continue", method="POST", fields=(EMAIL,))
    assert user_form(Survey(PAGE.url, controls=(form,))) is form
    assert user_form(Survey("http://127.0.0.1/news", controls=(form,))) is None


@pytest.mark.parametrize(
    ("after", "status", "reason"),
    [
        (Survey(), 302, ""),
        (Survey(), 403, "the application responded to the login with status 403"),
        (PAGE, 200, "the login form appeared again: check the user and the password"),
        (
            Survey(controls=(FORM,), alerts=(f"{LOGIN.password} is\x1b wrong",)),
            200,
            'the application responded "*** is wrong"',
        ),
        (
            Survey(controls=(PageControl(fields=(FormField(hints="one-time-code"),)),)),
            302,
            "the application asks for a second factor: use an account without one",
        ),
    ],
)
def test_a_failure_has_its_reason(after: Survey, status: int, reason: str) -> None:
    assert failure(PAGE, after, status, LOGIN) == reason


def test_the_password_is_recognized_in_bodies_and_hidden_in_the_repr() -> None:
    assert carries("p=s3+%22%C3%A9%22", LOGIN.password)
    assert carries('{"p":"s3 \\"é\\""}', LOGIN.password)
    assert not carries("p=other", LOGIN.password)
    assert repr(LOGIN) == "Login(user='ann')"
