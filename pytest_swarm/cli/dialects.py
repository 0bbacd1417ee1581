"""How the commands spell the settings that messages name."""

from __future__ import annotations

import argparse

from pytest_swarm.runtime.messages import Dialect


class FlagDialect(Dialect):
    """Spells a setting as the flag with that `dest`, so a new flag needs no entry here."""

    is_command = True
    option_prefix = "--"

    def __init__(self, command: argparse.ArgumentParser) -> None:
        self._flags = {action.dest: action.option_strings[-1] for action in command._actions if action.option_strings}
        self._flags["body_seconds"] = "--limit-rate"
        self._flags["profiles"] = "--profile"

    def name(self, setting: str) -> str:
        return self._flags.get(setting, setting)

    def use(self, setting: str, value: str) -> str:
        if setting not in self._flags:
            return super().use(setting, value)
        return self._flags[setting] + ("" if value in ("", "True", "False") else " " + value.strip("'"))


class UrlDialect(FlagDialect):
    """For `watch`, whose URL includes the scheme, the port and the path."""

    def name(self, setting: str) -> str:
        if setting in ("scheme", "port", "path"):
            return f"the URL's {setting}"
        return "the URL" if setting == "url" else super().name(setting)

    def use(self, setting: str, value: str) -> str:
        if setting == "scheme" and value:
            return value.strip("'") + ":// in the URL"
        return "another URL" if setting in ("url", "scheme", "port", "path") else super().use(setting, value)
