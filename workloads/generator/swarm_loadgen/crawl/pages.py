"""Finds the links and the forms of an HTML page, and fills a form in. Pure."""

from __future__ import annotations

import dataclasses
import itertools
import re
from collections.abc import Callable, Iterator, Sequence
from datetime import date
from typing import NamedTuple
from urllib.parse import urlencode

from urllib3 import encode_multipart_formdata

from swarm_loadgen.crawl.addresses import absolute, route_of, without_ids
from swarm_loadgen.crawl.danger import form_ends_session, is_dangerous_control, is_dangerous_operation
from swarm_loadgen.crawl.elements import FormField, PageControl, PageLink
from swarm_loadgen.crawl.values import entries
from swarm_loadgen.crawl.words import operation_words
from swarm_loadgen.markup import Tag, tags_of

_IN_TEXT = re.compile(r"""https?://[\w.:-]+/[\w/.?=&%~-]*(?<!\.)|(?<=["'])/\w[\w/.?=&%~-]*(?=["'])""")
_ADDRESS_ATTRIBUTES = ("data-", "hx-get", "src")
_LAYOUT = re.compile(r"\bblock(?!\S)")
"""Ends classes such as `btn-block`, which block nobody."""
_CONTROLS = ("input", "button", "select", "textarea")
_SUBMITTERS = ("submit", "image")
_NEWLINE = re.compile(r"\r\n?|\n")
_OPTION_WORD = re.compile(r"\S+", re.ASCII)
_MAX_TAGS_OF_LABEL = 12


class _Control(NamedTuple):
    position: int
    kind: str
    is_disabled: bool


@dataclasses.dataclass(frozen=True)
class Form:
    page: str
    control: PageControl
    """Its first submit button, with the fields that a user can edit."""
    fixed: tuple[tuple[str, str], ...]
    """The hidden fields, and the button's own value."""
    untouched: dict[int, list[tuple[str, str]]]
    """What a browser submits if the user changes nothing, by the index of each control, in the page's order."""
    encoding: str

    @property
    def target(self) -> str:
        return self.control.target or self.page

    @property
    def key(self) -> str:
        """Identifies the form in any row of a list, and in a version with other visible fields."""
        return " ".join([route_of(self.target), "POST", *sorted({without_ids(name) for name, _ in self.fixed})])

    @property
    def is_dangerous(self) -> bool:
        return is_dangerous_operation(self._operation, is_write=True) or is_dangerous_control(self.control, self.page)

    @property
    def ends_session(self) -> bool:
        return form_ends_session(self.control, self.page, self._operation)

    @property
    def _operation(self) -> str:
        return operation_words(self.control.method, route_of(self.target), urlencode(self.fixed))

    def filled(self, marker: str, today: date) -> list[tuple[str, str]]:
        """Return what to submit. A form that edits something gets only what it requires, so settings stay valid."""
        fields = self.control.fields
        is_edit = any(field.value for field in fields if field.type in ("text", "email", "textarea"))
        typed = entries(fields, marker, today, "", only_required=is_edit)
        changed = {field.index: [(field.name, typed[field.index])] for field in fields if field.index in typed}
        pairs = itertools.chain.from_iterable((self.untouched | changed).values())
        return [(name, _NEWLINE.sub("\r\n", value)) for name, value in pairs]

    def encoded(self, marker: str, today: date) -> tuple[bytes, str]:
        """Return the body to post, and its media type."""
        pairs = self.filled(marker, today)
        if self.encoding == "multipart/form-data":
            uploads = {field.name for field in self.control.fields if field.type == "file"}
            parts = [(name, (value and f"{value}.txt", value) if name in uploads else value) for name, value in pairs]
            return encode_multipart_formdata(parts)
        if self.encoding == "text/plain":
            return "".join(f"{name}={value}\r\n" for name, value in pairs).encode(), self.encoding
        return urlencode(pairs).encode(), "application/x-www-form-urlencoded"


def read_page(text: str, url: str, pause: Callable[[], object]) -> tuple[Iterator[PageLink], Iterator[Form]]:
    """The links and the forms are lazy, because a page can have very many. For `pause`, see `tags_of`."""
    tags = list(tags_of(text, pause))
    bases = (tag.attributes["href"] for tag in tags if tag.name == "base" and "href" in tag.attributes)
    base = absolute(url, next(bases, "")) or url
    forms = (_form(url, base, form, tags, controls) for form, controls in _controls_of_forms(tags).items())
    return _links(tags, base), forms


def _links(tags: Sequence[Tag], base: str) -> Iterator[PageLink]:
    for index, tag in enumerate(tags):
        addresses = _IN_TEXT.findall(tag.text) if "/" in tag.text else []
        yield from (PageLink(absolute(base, address)) for address in addresses)
        for name, value in tag.attributes.items() if tag.name != "base" else ():
            if name == "href" or (name.startswith(_ADDRESS_ATTRIBUTES) and value.startswith(("/", "?", "http"))):
                yield PageLink(absolute(base, value), *_label_and_hints(tags, index))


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


def _controls_of_forms(tags: Sequence[Tag]) -> dict[Tag, list[_Control]]:
    """A control belongs to the form that it names, or else to the one around it."""
    by_id = {tag.attributes["id"]: tag for tag in reversed(tags) if "id" in tag.attributes}
    forms: dict[Tag, list[_Control]] = {}
    first_legends: dict[Tag, Tag] = {}
    path: list[Tag] = []
    for index, tag in enumerate(tags):
        if tag.name.startswith("/"):
            del path[-1:]
            continue
        path.append(tag)
        if tag.name == "legend":
            first_legends.setdefault(path[-2], tag)
        if tag.name not in ("form", *_CONTROLS) or any(each.name == "template" for each in path):
            continue
        around = next((each for each in reversed(path) if each.name == "form"), None)
        owner = by_id.get(tag.attributes["form"]) if "form" in tag.attributes else around
        if tag.name == "form":
            forms.setdefault(tag, [])
        elif owner and owner.name == "form":
            fieldsets = (each for each in path if each.name == "fieldset" and first_legends.get(each) not in path)
            is_disabled = any("disabled" in each.attributes for each in (tag, *fieldsets))
            forms.setdefault(owner, []).append(_Control(index, _kind(tag), is_disabled))
    return forms


def _kind(control: Tag) -> str:
    stated = control.attributes.get("type", "").lower()
    if control.name == "button":
        return stated if stated in ("button", "reset") else "submit"
    return (stated or "text") if control.name == "input" else control.name


def _form(page: str, base: str, form: Tag, tags: Sequence[Tag], controls: Sequence[_Control]) -> Form:
    # A script may enable the only button, which still says what the form does.
    buttons = (each for each in controls if each.kind in _SUBMITTERS)
    submitter = min(buttons, key=lambda each: each.is_disabled, default=None)
    fields = []
    fixed = []
    untouched = {}
    for each in _successful(tags, controls, submitter):
        name = tags[each.position].attributes.get("name", "")
        values = _values(tags, each)
        untouched[each.position] = [(name, value) for value in values]
        if each.kind == "image":
            untouched[each.position] = [(f"{name}.{axis}" if name else axis, "0") for axis in "xy"]
        elif each.kind in ("hidden", "submit"):
            fixed += untouched[each.position]
        else:
            fields.append(_field(tags, each, values))
    button = tags[submitter.position].attributes if submitter else {}
    label, hints = _label_and_hints(tags, submitter.position) if submitter else ("", "")
    action, method, encoding = (
        button.get(f"form{name}", form.attributes.get(name, "")) for name in ("action", "method", "enctype")
    )
    is_locked = submitter and submitter.is_disabled and not fields
    control = PageControl(
        label=label or button.get("value", ""),
        hints=hints,
        target=absolute(base, action) if action else "",
        method="" if is_locked else method.upper() or "GET",
        fields=tuple(fields),
    )
    return Form(page, control, tuple(fixed), untouched, encoding.lower())


def _successful(tags: Sequence[Tag], controls: Sequence[_Control], submitter: _Control | None) -> Iterator[_Control]:
    """Yield the controls that can be submitted. Of a radio group, that is the last checked one, or else the first."""
    names = {each: tags[each.position].attributes.get("name") for each in controls}
    radios = [each for each in controls if each.kind == "radio"]
    chosen = {names[each]: each for each in reversed(radios) if not each.is_disabled}
    chosen |= {names[each]: each for each in radios if "checked" in tags[each.position].attributes}
    for each, name in names.items():
        is_unused = each.kind in ("button", "reset", *_SUBMITTERS) and each is not submitter
        is_passed_over = each.kind == "radio" and each is not chosen.get(name)
        if (name or each.kind == "image") and not (each.is_disabled or is_unused or is_passed_over):
            yield each


def _values(tags: Sequence[Tag], control: _Control) -> list[str]:
    """Return what a browser submits for a control that the user has not changed."""
    tag = tags[control.position]
    own = tag.attributes
    if control.kind == "select":
        options = _options(tags, control.position)
        selected = [option for option in options if "selected" in option.attributes]
        if "multiple" not in own:
            is_drop_down = own.get("size", "") in ("", "0", "1")
            selected = selected[-1:] or [option for option, on in options.items() if on and is_drop_down][:1]
        return [_choice_value(option) for option in selected if options[option]]
    if control.kind in ("radio", "checkbox"):
        return [_choice_value(tag)] if "checked" in own else []
    if control.kind == "textarea":
        return [tag.text.removeprefix("\n")]
    value = "" if control.kind == "file" else own.get("value", "")
    return [value if control.kind in ("hidden", "submit") else _NEWLINE.sub("", value)]


def _options(tags: Sequence[Tag], select: int) -> dict[Tag, bool]:
    """Return whether each option is enabled."""
    options = {}
    is_group_disabled = False
    for tag in _inside(tags, select, len(tags)):
        if tag.name in ("optgroup", "/optgroup"):
            is_group_disabled = "disabled" in tag.attributes
        elif tag.name == "option":
            options[tag] = not is_group_disabled and "disabled" not in tag.attributes
    return options


def _choice_value(tag: Tag) -> str:
    return tag.attributes.get("value", " ".join(_OPTION_WORD.findall(tag.text)) if tag.name == "option" else "on")


def _field(tags: Sequence[Tag], control: _Control, values: Sequence[str]) -> FormField:
    tag = tags[control.position]
    own = tag.attributes
    choices = _options(tags, control.position) if control.kind == "select" else {}
    choices = {tag: True} if control.kind in ("radio", "checkbox") else choices
    is_scripted = control.kind == "select" and not choices and "multiple" not in own  # a script would add its choices
    if "multiple" in own and "required" not in own:
        choices = {}  # an empty selection is valid, and a further choice could grant or attach something
    length = own.get("maxlength", "")
    return FormField(
        index=control.position,
        type="text" if is_scripted else control.kind,
        name=own["name"],
        hints=f"{own.get('placeholder', '')} {own.get('id', '')}",
        value="".join(values).strip(),
        is_required=is_scripted or "required" in own,
        options=tuple((_choice_value(choice), choice.text) for choice, is_enabled in choices.items() if is_enabled),
        min=own.get("min", ""),
        max=own.get("max", ""),
        max_length=int(length) if length.isdecimal() else -1,
    )
