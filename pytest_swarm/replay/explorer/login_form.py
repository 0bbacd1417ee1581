"""Recognizes login forms, the ways to them, and the outcome of a login. Pure."""

from __future__ import annotations

import json
from urllib.parse import unquote_plus

from pytest_swarm.replay.explorer.danger import phrases, route_words, words
from pytest_swarm.replay.explorer.model import Control, Field, Login, Survey

COMMON_PATHS = (
    *("/login", "/accounts/login/", "/admin/", "/signin", "/users/sign_in", "/user/login", "/auth/login"),
    *("/account/login", "/session/new", "/wp-login.php"),
)

_LOGIN = phrases(r"(?:log|sign) ?(?:in|on)|authenticate|anmelden|connexion|iniciar sesión|entrar")
_NEXT = phrases("next|continue|submit|enter|go")
_OTHER_PURPOSE = phrases("sign ?up|register|create|join|forgot|reset|recover|subscribe|show|cancel|back|search")
_USER = phrases("user ?name|user|login|e ?mail|account|identifier|id|name")
_SECOND_FACTOR = phrases("one time code|t?otp|2 ?fa|mfa|(?:verification|authentication) code")
_TEXT_TYPES = ("text", "email", "tel")
MAX_REASON_LENGTH = 200


def password_form(survey: Survey) -> Control | None:
    """Return the button that submits the most likely login form."""
    forms = [each for each in survey.controls if len(_passwords(each)) == 1 and len(_texts(each)) <= 2]
    return _best([each for each in forms if "new password" not in words(_passwords(each)[0].hints)])


def user_form(survey: Survey) -> Control | None:
    """Return the button of a two-step login's first step, which asks only for the user."""
    forms = [each for each in survey.controls if len(_texts(each)) == 1 and not _passwords(each)]
    return _best([each for each in forms if _is_user(_texts(each)[0]) and is_about_login(each, survey)])


def is_about_login(form: Control, survey: Survey) -> bool:
    return bool(_LOGIN.search(f"{words(form.label, form.heading)} {route_words(form.target or survey.url)}"))


def login_links(survey: Survey) -> list[str]:
    return [
        each.url for each in survey.links if each.is_anchor and _LOGIN.search(words(each.label, route_words(each.url)))
    ]


def opener(survey: Survey) -> Control | None:
    """Return a button that may reveal the login form."""
    buttons = (each for each in survey.controls if not each.method)
    return next(
        (each for each in buttons if _LOGIN.search(words(each.label)) or "use password" in words(each.label)), None
    )


def credentials(form: Control, login: Login) -> dict[int, str]:
    users = sorted(_texts(form), key=lambda field: not _is_user(field))
    return {field.index: login.user for field in users[:1]} | {each.index: login.password for each in _passwords(form)}


def carries(body: str, secret: str) -> bool:
    """Whether a request's body contains the text, in any of the usual encodings."""
    escaped = json.dumps(secret, ensure_ascii=False)[1:-1]
    return secret in body or escaped in body or secret in unquote_plus(body)


def failure(before: Survey, after: Survey, status: int | None, login: Login) -> str:
    """Return why a submitted login failed, or an empty string. `status` is that of the login's request."""
    if any(_SECOND_FACTOR.search(words(each.name, each.hints)) for form in after.controls for each in form.fields):
        return "the application asks for a second factor: use an account without one"
    form = password_form(after)
    if (form is None or not is_same_form(form, password_form(before))) and (status or 0) < 400:
        return ""
    if alert := next((each for each in after.alerts if each not in before.alerts), ""):
        masked = alert.replace(login.password, "***") if login.password else alert
        return f'the application responded "{"".join(filter(str.isprintable, masked))[:MAX_REASON_LENGTH]}"'
    if status is not None and status >= 400:
        return f"the application responded to the login with status {status}"
    return "the login form appeared again: check the user and the password"


def is_same_form(form: Control, other: Control | None) -> bool:
    return other is not None and [each.name for each in _passwords(form)] == [each.name for each in _passwords(other)]


def _best(forms: list[Control]) -> Control | None:
    def score(form: Control) -> int:
        label, target = words(form.label), route_words(form.target)
        return (
            3 * bool(_LOGIN.search(label))
            + 3 * bool(form.method)
            + bool(_NEXT.search(label))
            + bool(form.method and _LOGIN.search(target))
            - 5 * bool(_OTHER_PURPOSE.search(f"{label} {target}"))
        )

    return max((form for form in forms if score(form) > 0), key=score, default=None)


def _is_user(field: Field) -> bool:
    return field.type == "email" or bool(_USER.search(words(field.name, field.hints)))


def _passwords(form: Control) -> list[Field]:
    return [field for field in form.fields if field.type == "password"]


def _texts(form: Control) -> list[Field]:
    return [field for field in form.fields if field.type in _TEXT_TYPES]
