"""Recognizes login forms, the links to them, and the outcome of a login. Pure."""

from __future__ import annotations

import json
from urllib.parse import unquote_plus

from pytest_swarm.checks.release.probes.replay.explorer.model import Login, Survey
from swarm_loadgen.crawl.danger import route_words
from swarm_loadgen.crawl.elements import FormField, PageControl, PageLink
from swarm_loadgen.crawl.words import DESTRUCTIVE, phrases, words

COMMON_PATHS = (
    *("/login", "/accounts/login/", "/admin/", "/signin", "/users/sign_in", "/user/login", "/auth/login"),
    *("/account/login", "/session/new", "/wp-login.php"),
)

_LOGIN = phrases(r"(?:log|sign) ?(?:in|on)|authenticate|anmelden|connexion|iniciar sesión|entrar|войти|登录")
_NEXT = phrases("(?:next|continue|submit|enter|go)(?: with (?:e ?mail|password))?")
_OTHER_PURPOSE = phrases(
    "sign ?up|register|create|join|trial|forgot|reset|recover|subscribe|show|cancel|back|search|change|update|save"
)
_USER = phrases("user ?name|user|login|e ?mail|account|identifier|id|name")
_SECOND_FACTOR = phrases("one time code|t?otp|2 ?fa|mfa|(?:verification|authentication) code")
_TEXT_TYPES = ("text", "email", "tel")
MAX_REASON_LENGTH = 200
ON_REAL_SITES = "without --allow-writes, the login must be one form and one POST; else pass --header 'Cookie: ...'"


def password_form(survey: Survey) -> PageControl | None:
    """Return the button that submits the login form. A password field alone does not make a login form."""
    forms = [form for form in survey.controls if len(_passwords(form)) == 1 and len(_texts(form)) <= 2]
    return _best([form for form in forms if "new password" not in words(_passwords(form)[0].hints)], survey)


def user_form(survey: Survey) -> PageControl | None:
    """Return the button of a two-step login's first step, which asks only for the user."""
    forms = [form for form in survey.controls if len(_texts(form)) == 1 and not _passwords(form)]
    return _best([form for form in forms if _is_user(_texts(form)[0])], survey)


def names_login(url: str) -> bool:
    return bool(_LOGIN.search(route_words(url)))


def login_links(survey: Survey) -> list[PageLink]:
    """Return the links to the login. A path such as /login needs neither its handler nor its query (a return URL)."""
    links = []
    for link in survey.links:
        if link.is_anchor and names_login(link.url):
            links.append(PageLink(link.url.partition("?")[0], link.label))
        elif link.is_anchor and _LOGIN.search(words(link.label)):
            links.append(link)
    return links


def opener(survey: Survey) -> PageControl | None:
    """Return a button that may reveal the login form."""
    buttons = (control for control in survey.controls if not control.method)
    return next(
        (button for button in buttons if _LOGIN.search(words(button.label)) or "use password" in words(button.label)),
        None,
    )


def credentials(form: PageControl, login: Login) -> dict[int, str]:
    users = sorted(_texts(form), key=lambda field: not _is_user(field))
    passwords = {field.index: login.password for field in _passwords(form)}
    return {field.index: login.user for field in users[:1]} | passwords


def carries(body: str, secret: str) -> bool:
    """Whether a request's body contains the text, in any of the usual encodings."""
    escaped = json.dumps(secret, ensure_ascii=False)[1:-1]
    return secret in body or escaped in body or secret in unquote_plus(body)


def failure(before: Survey, after: Survey, status: int | None, login: Login) -> str:
    """Return why a submitted login failed, or an empty string. `status` is the status of the login request."""
    if any(_SECOND_FACTOR.search(words(field.name, field.hints)) for form in after.controls for field in form.fields):
        return "the application asks for a second factor: use an account without one"
    form = password_form(after)
    if (form is None or not is_same_form(form, password_form(before))) and (status or 0) < 400:
        return ""
    if alert := next((alert for alert in after.alerts if alert not in before.alerts), ""):
        masked = alert.replace(login.password, "***") if login.password else alert
        return f'the application responded "{"".join(filter(str.isprintable, masked))[:MAX_REASON_LENGTH]}"'
    if status is not None and status >= 400:
        return f"the application responded to the login with status {status}"
    return "the login form appeared again: check the user and the password"


def is_same_form(form: PageControl, other: PageControl | None) -> bool:
    names = [field.name for field in _passwords(form)]
    return other is not None and [field.name for field in _passwords(other)] == names


def _best(forms: list[PageControl], survey: Survey) -> PageControl | None:
    def evidence(form: PageControl) -> int:
        """Return how clearly the form says that it logs in; 0 if it does not, or if it names another purpose."""
        label = words(form.label)
        target = route_words(form.target)
        if DESTRUCTIVE.search(words(label, target, form.heading)) or _OTHER_PURPOSE.search(label):
            return 0
        if _LOGIN.fullmatch(label) or (_LOGIN.match(label) and _texts(form)):
            return 5 if form.method else 3
        is_neutral = not label or _NEXT.fullmatch(label) or _LOGIN.match(label)
        is_there = is_neutral and (_LOGIN.search(words(form.heading)) or names_login(survey.url))
        hints = words(*(field.hints for field in form.fields))
        is_declared = "username" in hints and "current password" in hints  # as the attribute autocomplete does
        # A lone password field is how a site confirms a change.
        is_sent_there = form.method and (is_neutral or _texts(form)) and (is_declared or _LOGIN.search(target))
        if not (is_there or is_sent_there) or _OTHER_PURPOSE.search(target):
            return 0
        return 4 if form.method else 1

    return max(filter(evidence, forms), key=evidence, default=None)


def _is_user(field: FormField) -> bool:
    return field.type == "email" or bool(_USER.search(words(field.name, field.hints)))


def _passwords(form: PageControl) -> list[FormField]:
    return [field for field in form.fields if field.type == "password"]


def _texts(form: PageControl) -> list[FormField]:
    return [field for field in form.fields if field.type in _TEXT_TYPES]
