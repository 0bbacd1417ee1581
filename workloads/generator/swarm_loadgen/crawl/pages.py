"""Finds the links and the forms of an HTML page, and fills a form in. Pure."""

from __future__ import annotations

import dataclasses
import re
from collections.abc import Callable, Iterator, Sequence
from datetime import date
from urllib.parse import urlencode

from swarm_loadgen.crawl.addresses import absolute, route_of, without_ids
from swarm_loadgen.crawl.danger import is_dangerous_control, is_dangerous_operation
from swarm_loadgen.crawl.elements import FormField, PageControl, PageLink
from swarm_loadgen.crawl.values import entries
from swarm_loadgen.crawl.words import operation_words, phrases, words
from swarm_loadgen.markup import Tag, tags_of

_IN_TEXT = re.compile(r"""https?://[\w.:-]+/[\w/.?=&%~-]*(?<!\.)|(?<=["'])/\w[\w/.?=&%~-]*(?=["'])""")
_ADDRESS_ATTRIBUTES = ("data-", "hx-get", "src")
_LAYOUT = re.compile(r"\bblock(?!\S)")
"""Ends classes such as `btn-block`, which block nobody."""
_CHOICES = ("select", "radio", "checkbox")
_ENDS_A_RECORD = phrases("cancel|close|reject|decline|void|discard")
"""The load may still need that record."""
_MAX_TAGS_OF_LABEL = 12


@dataclasses.dataclass(frozen=True)
class Form:
    page: str
    control: PageControl
    """Its first submit button, with the fields that a user can edit."""
    fixed: tuple[tuple[str, str], ...]
    """The hidden fields, and the button's own value."""
    is_multipart: bool

    @property
    def target(self) -> str:
        return self.control.target or self.page

    @property
    def key(self) -> str:
        """Identifies the form in any row of a list, and in a version with other visible fields."""
        return " ".join([route_of(self.target), *sorted({without_ids(name) for name, _ in self.fixed})])

    @property
    def is_dangerous(self) -> bool:
        operation = operation_words(self.control.method, route_of(self.target), urlencode(self.fixed))
        if _ENDS_A_RECORD.search(f"{operation} {words(self.control.label)}"):
            return True
        return is_dangerous_operation(operation, is_write=True) or is_dangerous_control(self.control, self.page)

    def filled(self, marker: str, today: date) -> list[tuple[str, str]]:
        """Return what to submit. A form that edits something gets only what it requires, so settings stay valid."""
        fields = self.control.fields
        is_edit = any(field.value for field in fields if field.type in ("text", "email", "textarea"))
        typed = entries(fields, marker, today, "", only_required=is_edit)
        pairs = [(field, typed.get(field.index, field.value)) for field in fields]
        sent = [(field.name, value) for field, value in pairs if value or field.type not in (*_CHOICES, "file")]
        return [*self.fixed, *sent]


def read_page(text: str, url: str, pause: Callable[[], object]) -> tuple[list[PageLink], list[Form]]:
    """For `pause`, see `tags_of`."""
    tags = list(tags_of(text, pause))
    links = []
    forms = []
    for index, tag in enumerate(tags):
        addresses = _IN_TEXT.findall(tag.text) if "/" in tag.text else []
        links += [PageLink(absolute(url, address)) for address in addresses]
        for name, value in tag.attributes.items():
            if name == "href" or (name.startswith(_ADDRESS_ATTRIBUTES) and value.startswith(("/", "?", "http"))):
                links.append(PageLink(absolute(url, value), *_label_and_hints(tags, index)))
        if tag.name == "form":
            forms.append(_form(url, tag, list(_inside(tags, index, len(tags)))))
    return links, forms


def _inside(tags: Sequence[Tag], index: int, limit: int) -> Iterator[Tag]:
    for position in range(index + 1, min(index + limit, len(tags))):
        if tags[position].name == f"/{tags[index].name}":
            return
        yield tags[position]


def _label_and_hints(tags: Sequence[Tag], index: int) -> tuple[str, str]:
    own = [tags[index], *_inside(tags, index, _MAX_TAGS_OF_LABEL)] if tags[index].name in ("a", "button") else []
    own = [tag for tag in own if "badge" not in tag.attributes.get("class", "")]  # a red counter is no warning
    hints = (value for tag in own or [tags[index]] for name, value in tag.attributes.items() if name != "href")
    return " ".join(tag.text.strip() for tag in own)[:80], _LAYOUT.sub("", " ".join(hints)[:400])


def _form(page: str, form: Tag, tags: Sequence[Tag]) -> Form:
    fields: list[FormField] = []
    fixed = []
    buttons = []
    for index, tag in enumerate(tags):
        own = tag.attributes
        if tag.name not in ("input", "button", "select", "textarea") or "disabled" in own:
            continue
        kind = own.get("type", {"input": "text", "button": "submit"}.get(tag.name, tag.name)).lower()
        if kind == "submit":
            buttons.append(index)
        elif kind == "hidden" and "name" in own:
            fixed.append((own["name"], own.get("value", "")))
        elif kind not in ("button", "reset", "image") and "name" in own:
            fields.append(_field(tags, index, kind))
    button = tags[buttons[0]].attributes if buttons else {}
    label, hints = _label_and_hints(tags, buttons[0]) if buttons else ("", "")
    action = button.get("formaction") or form.attributes.get("action")
    control = PageControl(
        label=label or button.get("value", ""),
        hints=hints,
        target=absolute(page, action) if action else "",
        method=form.attributes.get("method", "GET").upper(),
        fields=tuple(_one_of_each_radio_group(fields)),
    )
    fixed += [(button["name"], button.get("value", ""))] if "name" in button else []
    return Form(page, control, tuple(fixed), "multipart" in form.attributes.get("enctype", ""))


def _field(tags: Sequence[Tag], index: int, kind: str) -> FormField:
    own = tags[index].attributes
    value = tags[index].text.strip() if kind == "textarea" else own.get("value", "")
    choices = [tag for tag in _inside(tags, index, len(tags)) if tag.name == "option"] if kind == "select" else []
    choices = [tags[index]] if kind in ("radio", "checkbox") else choices
    options = [(tag.attributes.get("value", tag.text.strip() if kind == "select" else "on"), tag) for tag in choices]
    if kind in _CHOICES:
        chosen = [option for option, tag in options if {"selected", "checked"} & tag.attributes.keys()]
        value = next(iter(chosen or [option for option, _ in options if kind == "select"]), "")
    is_scripted = kind == "select" and not options  # a script would add its choices
    length = own.get("maxlength", "")
    return FormField(
        index=index,
        type="text" if is_scripted else kind,
        name=own["name"],
        hints=f"{own.get('placeholder', '')} {own.get('id', '')}",
        value=value,
        is_required=is_scripted or "required" in own,
        options=tuple((option, tag.text) for option, tag in options),
        min=own.get("min", ""),
        max=own.get("max", ""),
        max_length=int(length) if length.isdecimal() else -1,
    )


def _one_of_each_radio_group(fields: Sequence[FormField]) -> Iterator[FormField]:
    chosen = {field.name: field for field in reversed(fields) if field.type == "radio"}
    chosen |= {field.name: field for field in fields if field.type == "radio" and field.value}
    return (field for field in fields if field.type != "radio" or chosen[field.name] is field)
