"""What the explorer avoids, and what only looks similar."""

import pytest

from pytest_swarm.checks.release.probes.replay.destructive import is_dangerous_request
from pytest_swarm.stack.client.messages import Request
from swarm_loadgen.crawl.danger import is_dangerous_control, is_dangerous_link
from swarm_loadgen.crawl.elements import FormField, PageControl, PageLink

SITE = "http://127.0.0.1:8000"
NAME, PASSWORD = FormField(name="name"), FormField(type="password", name="password")


@pytest.mark.parametrize(
    ("method", "path", "body", "is_dangerous"),
    [
        ("GET", "/accounts/logout/", "", True),
        ("GET", "/users/sign_out", "", True),
        ("GET", "/index.php?action=logout", "", True),
        ("GET", "/?logout", "", True),
        ("GET", "/orders.php?act=delete&id=4", "", True),
        ("POST", "/cache/purge", "", True),
        ("DELETE", "/api/notes/1", "", True),
        ("POST", "/notes/1", "_method=delete&token=x", True),
        ("POST", "/admin/auth/user/", "csrf=x&action=delete_selected", True),
        ("POST", "/notes/1", '--b\r\nContent-Disposition: form-data; name="_method"\r\n\r\nDELETE\r\n', True),
        ("POST", "/graphql", '{"query":"mutation M($id: ID!) {\\n removeNote(id: $id) { id } }"}', True),
        ("POST", "/api/experiments/deleteTag", "", True),
        ("POST", "/accounts/change_email/", "", True),
        ("POST", "/accounts/close/", "", True),
        ("PUT", "/api/user/password", "", True),
        ("GET", "/api/user/permissions", "", False),
        ("GET", "/deliveries/deleted", "", False),
        ("POST", "/notes", "text=please+delete+this", False),
        ("POST", "/projects/1/add_email/", "", False),
        ("POST", "/graphql", '{"query":"mutation { addNote { id } }"}', False),
    ],
)
def test_a_request_is_judged_by_what_it_names(method: str, path: str, body: str, is_dangerous: bool) -> None:
    assert is_dangerous_request(Request(method, path, body=body.encode())) is is_dangerous


@pytest.mark.parametrize(
    ("path", "label", "is_dangerous"),
    [
        ("/bye", "Log Out", True),
        ("/?lang=de", "Deutsch", True),
        ("/lang/es_419", "", True),
        ("/password", "Change password", False),
    ],
)
def test_a_link_is_judged_by_its_text_too(path: str, label: str, is_dangerous: bool) -> None:
    assert is_dangerous_link(PageLink(SITE + path, label)) is is_dangerous


@pytest.mark.parametrize(
    ("control", "page", "is_dangerous"),
    [
        (PageControl(label="Ann", method="POST", target=f"{SITE}/logout"), "/", True),
        (PageControl(hints="icon-trash"), "/", True),
        (PageControl(label="OK", heading="Delete this note?"), "/", True),
        (PageControl(label="Yes", hints="btn btn-danger"), "/", True),
        (PageControl(label="Save", fields=(NAME,)), "/#/settings/2fa", True),
        (PageControl(label="Save", method="POST", fields=(PASSWORD,)), "/profile", True),
        (PageControl(label="Add", method="POST", fields=(FormField(type="password", name="old"),)), "/keys", True),
        (PageControl(label="Save", method="POST", fields=(NAME, PASSWORD)), "/admin/user/add/", False),
        (PageControl(label="Save", method="POST", target=f"{SITE}/notes", fields=(NAME,)), "/", False),
    ],
)
def test_a_button_is_judged_by_its_form_and_dialog_too(control: PageControl, page: str, is_dangerous: bool) -> None:
    assert is_dangerous_control(control, SITE + page) is is_dangerous
