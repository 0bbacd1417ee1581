"""The applications and their pairs of releases. Pairs were chosen by their migrations, before any was checked."""

from __future__ import annotations

import dataclasses
import sys
from pathlib import Path

FOLDER = Path(__file__).parent
END_TO_END = (sys.executable, "-m", "pytest", "-q", "--disable-plugin-autoload", "end_to_end.py")
"""Runs an API's tests, in the folder of its compose file."""


@dataclasses.dataclass(frozen=True)
class Application:
    name: str
    """Its folder in `applications/`. The service that runs it is always `web`, on port 8000."""
    title: str
    login: str = ""
    """USER:PASSWORD for `--login`."""
    entry: str = "/"
    """The page at which a user who logs in starts."""
    conda_packages: tuple[str, ...] = ()
    """`{version}` is the release. A Python application has `requirements/` instead."""
    debian_packages: tuple[str, ...] = ()
    """The same for a PHP application, without its server. Dependencies are not added."""
    is_held_out: bool = False
    """Whether the check was developed without it. Unset this when one of its results leads to a change."""

    @property
    def folder(self) -> Path:
        return FOLDER / "applications" / self.name

    @property
    def has_tests(self) -> bool:
        """Whether it is an API, which is recorded from its end-to-end tests instead of a browser."""
        return (self.folder / "end_to_end.py").exists()

    def image(self, version: str) -> str:
        return f"releases-{self.name}:{version}"


@dataclasses.dataclass(frozen=True)
class Pair:
    application: Application
    old: str
    new: str
    change: str
    """What the release does to the stored data."""

    @property
    def name(self) -> str:
        return f"{self.application.name}-{self.new}"

    @property
    def old_image(self) -> str:
        return self.application.image(self.old)

    @property
    def new_image(self) -> str:
        return self.application.image(self.new)


OAUTH = Application("oauth", "django-oauth-toolkit")
KINTO = Application("kinto", "Kinto")
WAGTAIL = Application(
    "wagtail",
    "Wagtail",
    login="ann:correct-horse",
    entry="/admin/",
)
IHATEMONEY = Application("ihatemoney", "I Hate Money", login="trip:correct-horse")
MLFLOW = Application("mlflow", "MLflow")
GITEA = Application(
    "gitea",
    "Gitea",
    login="ann:correct-horse",
    conda_packages=("gitea={version}", "git=2.49.0"),
)
WORDPRESS = Application(
    "wordpress",
    "WordPress",
    login="ann:correct-horse",
    entry="/wp-admin/",
    debian_packages=(
        *("wordpress={version}+*", "wordpress-theme-twentytwentythree={version}+*"),
        *("libjs-cropper", "libjs-lodash", "libjs-underscore", "php-getid3"),
    ),
)
MEDIAWIKI = Application(
    "mediawiki",
    "MediaWiki",
    login="Ann:correct-horse",
    debian_packages=("mediawiki=1:{version}*", "mediawiki-classes=1:{version}*"),
)
HELPDESK = Application(
    "helpdesk",
    "django-helpdesk",
    login="ann:correct-horse",
    is_held_out=True,
)
OPTUNA = Application(
    "optuna",
    "Optuna Dashboard",
    is_held_out=True,
)

PAIRS = {
    pair.name: pair
    for pair in (
        Pair(OAUTH, "2.4.0", "3.0.1", "adds a required checksum to access tokens"),
        Pair(OAUTH, "3.1.0", "3.2.0", "adds a table for device grants"),
        Pair(OAUTH, "3.2.0", "3.3.0", "has a migration that changes only help texts"),
        Pair(OAUTH, "3.3.0", "3.4.2", "adds required columns to tokens and applications"),
        Pair(WAGTAIL, "5.2.8", "6.0.6", "drops a column of revisions and one of permissions"),
        Pair(WAGTAIL, "6.2.4", "6.3.7", "adds required columns to images and user profiles"),
        Pair(WAGTAIL, "6.3.7", "6.3.8", "has no migration"),
        Pair(IHATEMONEY, "6.1.5", "7.0.1", "adds a type to bills, and changes the password hash"),
        Pair(IHATEMONEY, "7.2.0", "7.2.1", "has no migration, and changes what a session holds"),
        Pair(KINTO, "24.1.1", "25.0.3", "replaces the trigger that sets timestamps"),
        Pair(MLFLOW, "2.17.2", "2.18.0", "changes a foreign key, and rebuilds the front end"),
        Pair(GITEA, "1.25.4", "1.25.5", "has no migration, and rebuilds the front end"),
        Pair(WORDPRESS, "6.1.9", "6.1.17", "has security fixes, and no migration"),
        Pair(WORDPRESS, "6.1.17", "6.8.13", "raises the database's version, and changes the password hash"),
        Pair(MEDIAWIKI, "1.39.17", "1.43.14", "drops a table that links revisions to their comments"),
        Pair(HELPDESK, "2.5.1", "2.6.0", "adds a required column to users' settings, and replaces scripts"),
        Pair(HELPDESK, "2.6.0", "2.6.1", "has no migration"),
        Pair(OPTUNA, "0.9.2", "0.10.2", "comes with Optuna 3.2 in place of 3.1, which adds an index to trials"),
        Pair(OPTUNA, "0.10.2", "0.10.3", "has no migration"),
    )
}
