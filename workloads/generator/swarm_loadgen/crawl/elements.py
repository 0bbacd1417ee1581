"""The links, controls and fields of a page. Pure."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True)
class FormField:
    """An editable field of a form."""

    index: int = 0
    """The element's position in the page's latest survey."""
    type: str = "text"
    name: str = ""
    hints: str = ""
    """The label, placeholder, id and autocomplete attribute."""
    value: str = ""
    """The current value. For a checkbox or a radio button, it is not empty if one of its group is checked."""
    is_required: bool = False
    options: tuple[tuple[str, str], ...] = ()
    """The value and text of each choice."""
    min: str = ""
    max: str = ""
    max_length: int = -1


@dataclass(frozen=True)
class PageControl:
    """Something visible to click, with the fields that belong to it."""

    index: int = 0
    label: str = ""
    hints: str = ""
    """The attributes of the control and its icon that may reveal its purpose."""
    shape: str = ""
    """The tag and classes, which the items of a list or a menu share."""
    target: str = ""
    """The address that it sends a request to, if the page says so."""
    method: str = ""
    """The method of the form that it submits; empty if it submits none."""
    heading: str = ""
    """The title of the dialog that it is in."""
    fields: tuple[FormField, ...] = ()


@dataclass(frozen=True)
class PageLink:
    url: str
    label: str = ""
    hints: str = ""
    """The classes and alternative texts of the link and its icon."""
    is_anchor: bool = True
    """Whether this is an anchor, rather than an address in an attribute or in the text."""
    has_handler: bool = False
    """Whether a script may do something else when it is clicked, such as asking for a confirmation."""
