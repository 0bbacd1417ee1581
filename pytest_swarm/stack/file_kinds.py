"""Tells code from settings, assets and data, by a file's path and its first bytes. Pure."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable
from pathlib import PurePath

from pytest_swarm.cluster.compose.translation import word_set

HEAD_BYTES = 4
_PROGRAM_HEADS = (b"\x7fELF", b"#!")
_CODE = word_set(
    ".beam .c .cc .class .clj .cpp .cs .dart .dll .ear .erb .erl .ex .exe .exs .go .groovy .jar .java .jsp .kt .lua "
    ".phar .php .pl .pm .py .pyz .r .rb .rs .scala .sh .so .swift .war"
)
_JAVASCRIPT = word_set(".cjs .js .jsx .mjs .mts .ts .tsx .wasm")
_APPLICATION = (_CODE - {".sh"}) | _JAVASCRIPT | {".svelte", ".vue"}
_TEMPLATES = word_set(
    ".cshtml .eex .ejs .ftl .gohtml .haml .handlebars .hbs .heex .html .j2 .jade .jinja .jinja2 .liquid .mustache .njk "
    ".pug .razor .slim .tmpl .twig"
)
_SETTINGS = word_set(".conf .ini .properties")
_DATA = word_set(".cfg .json .toml .xml .yaml .yml")
_OTHER_OUTPUT = word_set(".css .deb .egg .gem .html .pyc .rpm .tar .tgz .whl .zip")
_BY_PRODUCTS = word_set(".db .log .pyc .sqlite .sqlite3")
_ASSET_WORDS = word_set("assets htdocs html media public static staticfiles uploads wwwroot")
_DOCUMENTS = word_set(".adoc .md .rst .txt")
_MIGRATION = re.compile(r"migrat|alembic|flyway|liquibase|changelog/|\.(?:sql|prisma)$")
_TESTS = r"tests?|specs?|e2e|conftest|cypress|playwright|locust(?:files?)?"
_NEVER_DEPLOYED = re.compile(rf"^(?:\.[^/]+|docs?)/|(?:^|[-_./])(?:{_TESTS})_*/")
_SETTINGS_WORDS = word_set(
    "cert certs conf config configs configuration credentials env envrc instance keys local localsettings secret "
    "secrets settings ssl tls"
)


def is_server_code(path: PurePath, head: bytes, *, runs_javascript: bool) -> bool:
    """Whether a container may run the file. Bytecode does not count, because it differs in every build."""
    if path.suffix.lower() in _JAVASCRIPT:
        return runs_javascript and not _words(str(path.parent)) & _ASSET_WORDS
    is_migration = path.suffix.lower() == ".sql" and "migrat" in str(path).lower()
    return is_migration or path.suffix.lower() in _CODE or head.startswith(_PROGRAM_HEADS)


def is_application_code(path: PurePath, head: bytes) -> bool:
    """Whether the file is more than the settings, scripts and assets that a prebuilt image is often given."""
    is_script = path.suffix in ("", ".sh", ".sql") and head != _PROGRAM_HEADS[0]
    return is_server_code(path, head, runs_javascript=True) and not (is_script or _is_setting(path))


def may_be_released(path: PurePath) -> bool:
    """Whether a file may be a migration or the application's code, and is no test, document or tool's setting."""
    if path.suffix.lower() in _DOCUMENTS or _NEVER_DEPLOYED.search(path.as_posix().lower()):
        return False
    is_code = path.suffix.lower() in _APPLICATION or "templates" in path.parts
    return may_be_migration(path) or (is_code and not _is_for_development(path))


def may_change_services(path: PurePath) -> bool:
    """Whether a file may be the code, a template or the settings of a service. A migration runs outside those."""
    is_read = path.suffix.lower() in _TEMPLATES or is_settings_file(path)
    return (may_be_released(path) or (is_read and not _is_for_development(path))) and not may_be_migration(path)


def is_settings_file(path: PurePath) -> bool:
    is_named = _words(path.as_posix()) & {"application", "appsettings", "conf", "config", "settings"}
    return path.suffix.lower() in _SETTINGS or (path.suffix.lower() in _DATA and bool(is_named))


def _is_for_development(path: PurePath) -> bool:
    name = path.name.lower()
    is_test = any(re.fullmatch(f"{_TESTS}|pytest|tox|mypy", word) for word in re.split("[-_.]", name))
    return is_test or name.startswith(".") or bool(_NEVER_DEPLOYED.search(path.as_posix().lower()))


def may_be_migration(path: PurePath) -> bool:
    return bool(_MIGRATION.search(path.as_posix().lower()))


def changes_program(changed: Iterable[PurePath], code: Collection[PurePath]) -> bool:
    """Whether a mount's changed files belong to a program: its code, its templates, or the resources beside its code.

    `code` is the mount's server code. A folder of data or settings may have a shell script, which makes it no program.
    """
    own = {path for path in code if not _is_setting(path)}
    folders = {path.parent for path in own if path.suffix not in ("", ".sh")}

    def is_resource(path: PurePath) -> bool:
        is_incidental = path.name.startswith(".") or path.suffix in _BY_PRODUCTS
        return not is_incidental and (path in code or path.parent in folders or "templates" in path.parts)

    return any(path in own or (folders and is_resource(path)) for path in changed)


def is_build_output(path: PurePath, head: bytes) -> bool:
    """Whether a file that git ignores may have been made from the working tree's code."""
    if _is_setting(path) or _words(path.stem) == {"version"}:  # packages do not start without their _version.py
        return False
    if path.suffix == ".sh" or path.parts[0] == "config":  # builds produce neither, and settings lie beside them
        return False
    is_code = path.suffix.lower() in _CODE | _JAVASCRIPT | _OTHER_OUTPUT or ".tar" in path.suffixes
    return is_code or head.startswith(_PROGRAM_HEADS)


def _is_setting(path: PurePath) -> bool:
    """Settings may be written in a programming language, as in local_settings.py or config/database.php."""
    is_named = path.suffix.lower() in ("", ".cjs", ".exs", ".js", ".lua", ".mjs", ".php", ".py", ".rb", ".sh", ".ts")
    folder = path.parent.name.lower().strip(".").removesuffix(".d")
    return is_named and bool({*_words(path.name), folder} & _SETTINGS_WORDS)


def _words(text: str) -> set[str]:
    return set(re.findall(r"[a-z]+", text.lower()))
