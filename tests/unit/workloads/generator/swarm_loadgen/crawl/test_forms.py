"""A form is submitted as a browser would submit it. The expected entries are those of Chromium."""

from email import message_from_bytes
from urllib.parse import parse_qsl

import pytest

from tests.unit.workloads.generator.swarm_loadgen.crawl.test_pages import SITE, TODAY, offered

# A form with a filled text edits something, so nothing is typed into it.
EDIT = '<form id="f" method="post"><input name="title" value="t">{}</form>'
INSIDE = [
    ("<select name=a multiple><option selected>1<option>2<option selected>3</select>", "a=1&a=3"),
    ("<select name=a multiple><option>1<option>2</select><select name=b multiple></select>", ""),
    ("<select name=a multiple><option selected disabled>1<option selected value=''>2</select>", "a="),
    ("<select name=a><option disabled>1<option>2<option>3</select>", "a=2"),
    ("<select name=a><option selected>1<option selected>2<option>3</select>", "a=2"),
    ("<select name=a><option value=''>None<option>2</select>", "a="),
    ("<select name=a><option selected disabled>Choose<option>2</select>", ""),
    ("<select name=a><option disabled>1</select><select name=b size=3><option>1</select>", ""),
    ("<select name=a><optgroup disabled><option>1</optgroup><option>2</select>", "a=2"),
    ("<select name=a><optgroup disabled><option>1<optgroup><option>2</select>", "a=2"),
    ("<select name=a><option>\n  New \t York&nbsp;\n</select>", "a=New+York%C2%A0"),
    ("<input name=a disabled><input name=b value=1 readonly><input name='' value=1><input value=1>", "b=1"),
    ("<fieldset disabled><fieldset><input name=a></fieldset><input name=b></fieldset><input name=c>", "c="),
    ("<fieldset disabled><legend><input name=a></legend><legend><input name=b></legend></fieldset>", "a="),
    ("<fieldset disabled><fieldset><legend><input name=a></legend></fieldset></fieldset>", ""),
    ("<template><input name=a></template><input type=reset name=b><button type=button name=c></button>", ""),
    ("<input type=checkbox name=a checked><input type=CHECKBOX name=a value='' checked>", "a=on&a="),
    ("<input type=hidden name=a value=0><input type=checkbox name=a value=1 checked>", "a=0&a=1"),
    ("<input type=checkbox name=a value=true checked><input type=hidden name=a value=false>", "a=true&a=false"),
    ("<input name=a value=1><input name=b value=2><input name=a value=3>", "a=1&b=2&a=3"),
    ("<input type=radio name=a value=1 checked><input type=radio name=a value=2 checked>", "a=2"),
    ("<input type=radio name=a value=1><input type=radio name=a value='' checked>", "a="),
    ("<input type=radio name=a value=1><input type=radio name=a value=2 checked disabled>", ""),
    ("<input type=radio name=a><input type=checkbox name=b>", ""),
    ("<textarea name=a>\n\n x\r\ny\rz&lt;<b> </textarea>", "a=%0D%0A+x%0D%0Ay%0D%0Az<<b>+"),
    ("<input name=a value='x\ny'><input type=hidden name=b value='x\ny'>", "a=xy&b=x%0D%0Ay"),
    ("<input type=file name=a value=x>", "a="),
    ("<button name=a value=1></button><input name=b><button name=c value=2></button>", "a=1&b="),
    ("<button name=a disabled></button><button type=other name=b value=2></button>", "b=2"),
    ("<input type=image name=a>", "a.x=0&a.y=0"),
    ("<input type=image>", "x=0&y=0"),
    ("<input name=a form=other><input name=b form=''><input name=c form=f>", "c="),
]
PAGES = [
    *((EDIT.format(content), f"title=t&{query}") for content, query in INSIDE),
    (f"<input name=a form=f>{EDIT.format('')}<input name=b><button form=f name=c></button>", "a=&title=t&c="),
    (f"<p id=f></p>{EDIT.format('')}<input name=a form=f>", "title=t"),
    (f"<fieldset disabled><input name=a form=f></fieldset>{EDIT.format('')}", "title=t"),
]


def only_form(page):
    (form,) = offered(page)[1]
    return form


@pytest.mark.parametrize(("page", "query"), PAGES)
def test_the_entries_are_those_of_a_browser(page, query):
    assert only_form(page).filled("word", TODAY) == parse_qsl(query, keep_blank_values=True)


def test_a_blank_form_gets_only_choices_that_a_user_can_make_and_no_optional_selection():
    form = only_form("""<form method=post><select name=a multiple><option>1</select>
        <select name=b multiple required><option disabled>1<option>2<option>3</select>
        <input type=radio name=c value=1 disabled><input type=radio name=c value=2></form>""")

    assert form.filled("word", TODAY) == [("b", "2"), ("c", "2")]


@pytest.mark.parametrize(
    ("form", "button", "path"),
    [
        ("method=post action=save", "", "/app/save"),
        ("method=post", "", "/notes/"),
        ("action=save", "formmethod=POST formaction=draft", "/app/draft"),
        ("method=post action=save", "formaction=''", "/notes/"),
    ],
)
def test_the_button_and_the_base_decide_on_the_target(form, button, path):
    assert only_form(f"<base href='/app/'><form {form}><button {button}>OK</button></form>").target == SITE + path


@pytest.mark.parametrize(
    "page",
    [
        f"{EDIT.format('')}<button form=f>Delete</button>",
        f"<input type=submit form=f value=Delete>{EDIT.format('')}",
        f"{EDIT.format('')}<input type=hidden form=f name=_method value=delete>",
        f"<template>{EDIT.format('')}</template>",
        "<form method=post><fieldset disabled><input name=a><button>Save</button></fieldset></form>",
        EDIT.format("<button disabled>Delete</button>"),
        EDIT.format("<input type=image alt=Delete>"),
        EDIT.format("<button formmethod=get>Preview</button>"),
        EDIT.format("<button formmethod=dialog>OK</button>"),
    ],
)
def test_a_form_is_not_posted_as_a_harmless_one(page):
    assert all(form.is_dangerous for form in offered(page)[1])


@pytest.mark.parametrize(
    ("button", "expected"),
    [
        ("", (b"title=t&a=%C3%A9+b", "application/x-www-form-urlencoded")),
        ("formenctype=text/plain", ("title=t\r\na=é b\r\n".encode(), "text/plain")),
    ],
)
def test_the_button_decides_on_the_encoding(button, expected):
    form = only_form(EDIT.format(f"<input name=a value='é b'><button {button}>OK</button>"))

    assert form.encoded("word", TODAY) == expected


def test_a_multipart_body_has_a_part_for_each_upload():
    uploads = "<input type=file name=a required><input type=file name=b>"
    form = only_form(EDIT.format(f"{uploads}<button formenctype=Multipart/Form-Data>OK</button>"))

    body, media_type = form.encoded("word", TODAY)

    parts = message_from_bytes(f"Content-Type: {media_type}\r\n\r\n".encode() + body).get_payload()
    assert [(part.get_filename(), part.get_payload()) for part in parts] == [
        (None, "t"),
        ("word.txt", "word"),
        ("", ""),
    ]
