"""Lets the option `--host` and the fixture `session` of anybody else win over Locust's.

Locust is installed with this package, and brings a pytest plugin that declares `--host`. It puts up with whoever has
declared that before. A conftest.py comes after all plugins, though, and fails. So Locust's plugin has to come last.

It also has the fixtures `session` and `fastsession`. Among plugins, the last one's fixture wins: a test that expects
the `session` of a database plugin would get Locust's. So Locust's plugin loses those that another one has.
"""

from __future__ import annotations

import os

import pytest

_NAME = "locust"
_FIXTURES = ("session", "fastsession")
_OPTION = {"--host", "-H"}
_HELD_BACK = pytest.StashKey[bool]()


def hold_back(parser: pytest.Parser, manager: pytest.PytestPluginManager) -> None:
    """Keep Locust's plugin out, be it loaded already or not, until `let_in`."""
    config = manager.get_plugin("pytestconfig")
    if config is None or manager.is_blocked(_NAME):
        return
    has_come = manager.has_plugin(_NAME)
    if has_come:
        _remove_option(parser, config)
    elif os.environ.get("PYTEST_DISABLE_PLUGIN_AUTOLOAD"):
        return
    manager.set_blocked(_NAME)
    config.stash[_HELD_BACK] = True


def let_in(config: pytest.Config) -> None:
    """Load Locust's plugin if it was held back."""
    if not config.stash.get(_HELD_BACK, False):
        return
    manager = config.pluginmanager
    others = manager.get_plugins()
    manager.unblock(_NAME)
    manager.load_setuptools_entrypoints("pytest11", name=_NAME)
    locust = manager.get_plugin(_NAME)
    for name in _FIXTURES:
        if hasattr(locust, name) and any(_has_fixture(plugin, name) for plugin in others):
            delattr(locust, name)


def _has_fixture(plugin: object, name: str) -> bool:
    kind = type(pytest.fixture(lambda: None))
    values = list(getattr(plugin, "__dict__", {}).values())
    return any(isinstance(value, kind) and getattr(value, "name", None) == name for value in values)


def _remove_option(parser: pytest.Parser, config: pytest.Config) -> None:
    """Take back what Locust has declared. pytest has no way to do so; should its inside change, the option stays."""
    options = getattr(getattr(parser, "_anonymous", None), "options", [])
    for option in [each for each in options if set(each.names()) == _OPTION]:
        options.remove(option)
        # Or Locust's default would win over the project's.
        vars(config.option).pop(option.dest, None)
        # Newer versions of pytest keep one parser of argparse and add to it.
        action = getattr(option, "_action", None)
        if action is not None:
            action.container._remove_action(action)
            for name in _OPTION:
                action.container._option_string_actions.pop(name, None)
