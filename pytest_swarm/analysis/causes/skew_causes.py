"""The catalogue of version skew: each fault, with its message and its fix. Pure.

Two detectors name these faults, each under its own stable codes: `version_skew.py` from the lost requests of a load,
and `checks/release/judging/causes.py` from the states that fail. A message must hold for both, and follow
"N lost because".
"""

from __future__ import annotations

import enum
from typing import Literal

from pytest_swarm.analysis.causes.traits import Trait

_ACCEPT_OLD_REQUESTS = "accept the old form of the request too, until open pages and released clients no longer send it"
_SHARE_SESSIONS = "sign sessions with a key that all tasks read from a secret, or keep them in a store or a volume"


@enum.unique
class SkewCause(enum.StrEnum):
    """A member is written as its message, so the `message` of an audit's problem keeps its type until it is JSON."""

    message: str
    fix: str
    version: Literal["old", "new", ""]
    """The version that fails, if it is only one."""
    traits: Trait

    def __new__(
        cls, message: str, fix: str, version: Literal["old", "new", ""] = "", traits: Trait = Trait.NONE
    ) -> SkewCause:
        cause = str.__new__(cls, message)
        cause._value_ = cause.message = message
        cause.fix = fix
        cause.version = version
        cause.traits = traits
        return cause

    SECOND_TASK = (
        "the old version fails beside a second task of itself, as in every start-first update",
        "let two tasks share their files and locks, or run one replica with `order: stop-first`",
    )
    MIGRATION = (
        "the migration breaks the old version",
        "expand and contract: only add to the schema, with defaults, and let the old version accept it",
        "old",
        Trait.FOLLOWS_A_MIGRATION | Trait.BLAMES_THE_MIGRATION | Trait.BLAMES_THE_SCHEMA,
    )
    MIGRATION_OF_BOTH = (
        "both versions fail once the migration or the new version has run",
        "correct the migration, or what the new version changes as it starts: neither version can use the result",
        "",
        Trait.FOLLOWS_A_MIGRATION | Trait.BLAMES_THE_MIGRATION | Trait.BLAMES_THE_SCHEMA,
    )
    DATA_LOST = (
        "the migration deletes or damages data that existed before the release",
        "keep existing rows and sessions usable: look for a cascading delete, a rebuilt table or a partial backfill",
    )
    ROWS_LOST = (
        "the release loses rows that existed before it",
        "keep the database's files in a named volume, and let nothing reset its tables when a task starts",
    )
    FILES_LOST = (
        "the update deletes files that the application stores inside its container",
        "mount a named volume on that folder, or use an object store; copy the existing files there before you deploy",
    )
    SCHEMA_MISSING = (
        "the new version is live before a migration has added a table or column that it uses",
        "finish that migration before the update starts; if no migration adds it, write one, or correct the query",
        "new",
    )
    UNKNOWN = (
        "requests keep failing, and the run does not show why",
        "read the saved logs of the service and of its proxy",
    )
    CACHED_SCHEMA = (
        "the migration breaks running tasks of the old version, which have cached the schema or prepared statements",
        "list the columns instead of SELECT *, or prepare a failed statement again; release that before the migration",
        "old",
        Trait.FOLLOWS_A_MIGRATION | Trait.BLAMES_THE_MIGRATION,
    )
    SCHEMA_REFUSED = (
        "the old version refuses the migrated database: it redirects instead of serving its pages",
        "if it compares the schema's version with its own, let it accept a newer one, and release that first",
        "old",
        Trait.FOLLOWS_A_MIGRATION | Trait.BLAMES_THE_MIGRATION,
    )
    STARTUP = (
        "the old version fails once the new one has started",
        "expand and contract: if the new version changes the schema or data as it starts, keep what the old one uses",
        "old",
        Trait.FOLLOWS_A_MIGRATION | Trait.BLAMES_THE_MIGRATION | Trait.BLAMES_THE_SCHEMA,
    )
    RESTART = (
        "the old version cannot start again once the migration or the new version has run",
        "keep what the old version uses, and let it start on a newer schema; release that first",
        "old",
        Trait.CANNOT_START | Trait.BLAMES_THE_SCHEMA,
    )
    NEW_DATA = (
        "the old version cannot read the format in which the new version stores data",
        "release a version that reads both formats first, and write the new format one release later",
        "old",
    )
    OLD_DATA = (
        "the new version cannot use the data that the old version still stores",
        "let the new version read the old format too, and convert the data again when the old version is gone; for "
        "cached data, change the cache key",
        "new",
    )
    NULL_IN_ROWS = (
        "a service cannot read rows that have NULL in a column",
        "let the code accept NULL, or give the column a default: existing rows lack a value, as do the old version's",
    )
    OLD_PASSWORDS = (
        "the new version rejects a login with the account data that the old version stored",
        "verify the old password hashes too, and write the new kind only when the old version is gone",
        "new",
    )
    TOO_EARLY = (
        "the new version fails while the old one is still running",
        "make the new version work without the data that only it writes, until the old version is gone",
        "new",
    )
    MIXED_DATA = (
        "the old and new versions are incompatible while both are running",
        "make each version read what the other writes, or include the version in the keys of stored data",
    )
    ROLLBACK = (
        "the old version fails after the rollback, although it worked before the release",
        "look for data that the release changed, and remove what the old version reads one release later",
        "old",
    )
    NEW_SESSIONS = (
        "the old version rejects sessions or tokens that the new version issues",
        "share the signing key, accept both formats first, and issue the new one a release later",
        "old",
    )
    OLD_SESSIONS = (
        "the new version rejects sessions or tokens that the old version issues",
        "accept those sessions until they have expired: keep their format, key and store, and any cookie's name",
        "new",
    )
    MIXED_SESSIONS = "one version rejects the sessions of the other", _SHARE_SESSIONS
    LOCAL_SESSIONS = "sessions are not shared between tasks", _SHARE_SESSIONS
    LOGIN = (
        "the new version requires a login",
        "if that is intended, request a public page, or send a session with --header 'Cookie: ...'",
        "new",
    )
    OLD_USERS = (
        "the new version fails for users whose session began on the old version",
        "let the new version accept what such a user still has: a session that lacks a new value or has an old format, "
        "and the URLs and records from before the release",
        "new",
    )
    OLD_RECORDS = (
        "the new version fails on the records that the old version left in a database",
        "let the new version accept their old format, or convert them in a migration, and again when the old version "
        "is gone",
        "new",
    )
    OLD_VOLUME = (
        "the new version fails on the files that the old version left in a volume",
        "Docker fills a volume from the image only while it is empty, so copy the image's files into it at each start, "
        "or serve them from an image; if the application wrote the files, let it read their old format",
        "new",
    )
    OLD_PAGE = (
        "the new version fails on a request that follows a page or response of the old version",
        "let the new version accept what the old one has put into its pages, forms and responses: give each new field "
        "a default, and keep the old names for one release",
        "new",
    )
    STORE_EMPTIED = (
        "the release empties a store, and users from before it are signed out",
        "delete only the cache's own keys, or keep sessions and jobs in a store that no step empties, with a volume",
    )
    UNSHARED_FILES = (
        "the new version stores files outside its volumes",
        "keep the path that is in a volume, or mount the volume with the existing files at the new path",
        "new",
    )
    UNSHARED_STATE = (
        "the new version keeps a user's state in one task",
        "keep that state, and the key that signs it, where all tasks share it: in a store, a volume or a secret",
        "new",
    )
    RUNNING_TASKS = (
        "the running tasks of the new version fail, and a new one does not",
        "look for what a task reads only at its start, or uses up as it runs, such as its connections",
        "new",
    )
    OWN_FAULT = (
        "the new version fails by itself",
        "if it changes this request on purpose, serve the old form too, until no client sends it",
        "new",
    )
    SERVICES = (
        "services of different versions are incompatible: a job or a call between them fails",
        "let the receiver accept both forms first, and change the sender one release later",
    )
    WORKERS = (
        "old and new workers conflict while both are running",
        "let a worker claim each job with a lock, or run one replica with `order: stop-first`",
    )
    ADDRESS = (
        "a client is sent to an address that only one version has",
        "serve both addresses for one release, and link or redirect to the new one only after that",
    )
    ASSETS = (
        "pages of one version load assets that the other version lacks",
        "serve the assets of both releases from shared storage: publish the new ones before the update, because old "
        "tasks get requests for them too, and keep the previous ones afterwards",
    )
    CHANGED_REQUEST = (
        "the new version rejects a request that the old version accepts",
        _ACCEPT_OLD_REQUESTS,
        "new",
    )
    CRASHING_REQUEST = (
        "the new version crashes on a request that the old version accepts",
        _ACCEPT_OLD_REQUESTS,
        "new",
    )
    NEW_REQUEST = (
        "the old version fails on a request that the new version's clients send",
        "release a version that accepts the new request first, and let pages and clients send it one release later",
        "old",
    )
    CHANGED_RESPONSE = (
        "the new version returns a response that the old version's clients do not expect",
        "keep the fields and values that clients read, and add the new ones beside them",
        "new",
    )
    NEW_VERSION = "the new version returns errors or unexpected responses", "", "new"
    NEW_JOBS = "jobs fail on the new version", "", "new"
    NEW_ERRORS = "a service logs a new error on the new version", "", "new"
