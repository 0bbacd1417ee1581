"""What the explorer enters into forms."""

from datetime import date

import pytest

from swarm_loadgen.crawl.elements import FormField
from swarm_loadgen.crawl.values import entries, value_for

MARKER, TODAY = "zqxabcdef", date(2026, 3, 4)
ACTIONS = (("", "---"), ("delete_selected", "Delete selected"), ("a1", "Deactivate users"), ("publish", "Publish"))


@pytest.mark.parametrize(
    ("field", "value"),
    [
        (FormField(name="title"), MARKER),
        (FormField(name="contactEmail"), f"{MARKER}@example.com"),
        (FormField(name="value", hints="Webhook URL"), f"https://example.com/{MARKER}"),
        (FormField(type="date"), "2026-03-04"),
        (FormField(name="amount"), "1"),
        (FormField(type="number", min="60"), "60"),
        (FormField(type="number", max="0.5"), "0.5"),
        (FormField(name="code", max_length=3), "zqx"),
        (FormField(type="select", name="action", options=ACTIONS), "publish"),
        (FormField(type="select", name="action", options=ACTIONS[:3]), ""),
        (FormField(type="checkbox", name="is_private", options=(("on", ""),)), ""),
        (FormField(type="checkbox", name="terms", options=(("on", ""),), is_required=True), "on"),
    ],
)
def test_a_value_fits_the_type_and_the_name(field: FormField, value: str) -> None:
    assert value_for(field, MARKER, TODAY) == value


def test_only_empty_fields_are_filled_and_a_retry_leaves_out_the_optional_ones() -> None:
    fields = [
        FormField(0, name="slug", value="home"),
        FormField(1, name="title", is_required=True),
        FormField(2, name="note"),
    ]
    assert entries(fields, MARKER, TODAY, "ann", only_required=False) == {1: MARKER, 2: MARKER}
    assert entries(fields, MARKER, TODAY, "ann", only_required=True) == {1: MARKER}


def test_the_form_of_the_own_account_is_not_changed() -> None:
    fields = [FormField(0, name="username", value="Ann"), FormField(1, type="email", name="email")]
    assert entries(fields, MARKER, TODAY, "ann", only_required=False) == {}
    assert entries(fields, MARKER, TODAY, "bob", only_required=False) == {1: f"{MARKER}@example.com"}
