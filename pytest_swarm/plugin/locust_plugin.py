"""Lets a project's own `--host` option and `session` fixture take precedence over Locust's.

Locust is installed with this package, and brings a pytest plugin that declares `--host`. That plugin tolerates an
earlier declaration, but a conftest.py is loaded after all plugins, and would fail. So Locust's plugin has to load last.

It also has the fixtures `session` and `fastsession`. Among plugins, the last one's fixture wins: a test that expects
the `session` of a database plugin would get Locust's. So Locust's fixture is removed if another plugin has that name.
"""

from __future__ import annotations

import os

import pytest

_NAME = "locust"
_FIXTURES = ("session", "fastsession")
_OPTION = {"--host", "-H"}
_BLOCKED = pytest.StashKey[bool]()


def block(parser: pytest.Parser, manager: pytest.PytestPluginManager) -> None:
    """Block Locust's plugin until `unblock`, even if it is already loaded."""
    config = manager.get_plugin("pytestconfig")
    if config is None or manager.is_blocked(_NAME):
        return
    is_loaded = manager.has_plugin(_NAME)
    if is_loaded:
        _remove_option(parser, config)
    elif os.environ.get("PYTEST_DISABLE_PLUGIN_AUTOLOAD"):
        return
    manager.set_blocked(_NAME)
    config.stash[_BLOCKED] = True


def unblock(config: pytest.Config) -> None:
    """Load Locust's plugin if `block` has blocked it."""
    if not config.stash.get(_BLOCKED, False):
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
    """Remove Locust's option. pytest has no public API for this; if its internals change, the option stays."""
    options = getattr(getattr(parser, "_anonymous", None), "options", [])
    for option in [declared for declared in options if set(declared.names()) == _OPTION]:
        options.remove(option)
        # Otherwise Locust's default would override the project's.
        vars(config.option).pop(option.dest, None)
        # Newer versions of pytest keep one parser of argparse and add to it.
        action = getattr(option, "_action", None)
        if action is not None:
            action.container._remove_action(action)
            for name in _OPTION:
                action.container._option_string_actions.pop(name, None)
