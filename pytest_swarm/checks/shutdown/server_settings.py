"""What makes a common server shut down gracefully, other than a signal: an option, or another server. Pure."""

from __future__ import annotations

import dataclasses
import re
from collections.abc import Mapping, Sequence
from pathlib import PurePosixPath


@dataclasses.dataclass(frozen=True)
class ServerSetting:
    """A setting of a known server. `text` and `options` may use `{seconds}` (for in-flight requests) and `{port}`."""

    command: str
    """A pattern for the words by which the server is started, without their folders."""
    text: str
    options: tuple[str, ...] = ()
    """What to add to the command."""
    renamed: Mapping[str, str] = dataclasses.field(default_factory=dict)
    """The options to replace."""
    is_timeout: bool = False
    """Whether the server waits without the setting too, only not long enough."""
    replaces_server: bool = False
    product: str = ""
    """The server's name in the `Server` header, which identifies it when a Python script starts it."""

    def is_for(self, argv: Sequence[str], server_header: str) -> bool:
        words = " ".join(PurePosixPath(word).name for word in argv)
        if self.product and words.startswith("python") and server_header.startswith(self.product):
            return True
        return re.match(rf"(python[\d.]* (-\S+ )*)?(?:{self.command})(?![\w.-])", words) is not None

    def applied(self, argv: list[str], seconds: int) -> list[str]:
        """Return the command with the setting, or as it is if it does not start the server itself."""
        if not any(re.fullmatch(self.command, PurePosixPath(word).name) for word in argv):
            return argv
        edited = []
        for word in argv:
            name, equals, value = word.partition("=")
            edited.append(self.renamed.get(name, name) + equals + value)
        options = [option.format(seconds=seconds) for option in self.options]
        present = "=".join(argv)
        return [*edited, *(option for option in options if f"={option}=" not in f"{present}=")]


def _timeout_option(program: str) -> ServerSetting:
    text = f"Start {program} with `--graceful-timeout={{seconds}}`"
    return ServerSetting(program, text, ("--graceful-timeout={seconds}",), is_timeout=True)


def _replacement(command: str, title: str, other: str, product: str = "") -> ServerSetting:
    text = f"{title} has no setting for a graceful shutdown. Serve the application with {other}"
    return ServerSetting(command, text, replaces_server=True, product=product)


_GUNICORN = "gunicorn, as in `gunicorn --bind 0.0.0.0:{port} --threads 4"
_UWSGI_HOOK = "unix_signal:15 gracefully_kill_them_all"
_SETTINGS = (
    _timeout_option("gunicorn"),
    _timeout_option("hypercorn"),
    ServerSetting(
        r"java .*org\.apache\.catalina\.startup\.Bootstrap",
        'Set `<Context unloadDelay="{seconds}000">` in Tomcat\'s conf/context.xml',
        is_timeout=True,
    ),
    ServerSetting(
        "uwsgi",
        f"uWSGI waits for its requests only with `master`, `die-on-term` and `hook-master-start = {_UWSGI_HOOK}`, and "
        "with `http-socket` in place of `http`",
        ("--master", "--die-on-term", f"--hook-master-start={_UWSGI_HOOK}"),
        renamed={"--http": "--http-socket"},
    ),
    _replacement(r"\S+ runserver(_plus)?", "The development server `runserver`", f"{_GUNICORN} PROJECT.wsgi`"),
    _replacement(r"flask (\S+ )*run", "Flask's development server", f"{_GUNICORN} MODULE:app`", "Werkzeug/"),
    _replacement("waitress(-serve)?", "Waitress", f"{_GUNICORN} MODULE:app`", "waitress"),
    _replacement("daphne", "Daphne", "Uvicorn, as in `uvicorn --host 0.0.0.0 --port {port} MODULE:application`"),
    _replacement(r"php[\d.]* (\S+ )*-S", "PHP's development server", "Apache, or with PHP-FPM behind nginx"),
)


def setting_of(argv: Sequence[str], server_header: str = "") -> ServerSetting | None:
    return next((setting for setting in _SETTINGS if setting.is_for(argv, server_header)), None)
