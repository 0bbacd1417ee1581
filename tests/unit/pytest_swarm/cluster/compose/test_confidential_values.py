"""Which values of a Compose project are confidential, and that no message shows them."""

from __future__ import annotations

from pathlib import Path

import pytest

from pytest_swarm.cluster.compose.compose_files import BadStack
from tests.unit.pytest_swarm.cluster.compose.compose_texts import merged, service


@pytest.mark.integration
def test_no_part_of_a_password_is_printed(tmp_path: Path) -> None:
    (tmp_path / "web.env").write_text("PASSWORD=s3$cret\n")

    (note,) = merged(tmp_path, "services: {web: {image: w, env_file: web.env}}").notes
    assert note.startswith("a value in .env or an env_file has a $")
    assert "cret" not in note


@pytest.mark.integration
@pytest.mark.parametrize(
    ("content", "message"),
    [
        ("A=1\nKEY='wombat walks\nB=2\n", "line 2: a quote is not closed"),
        ("A=1\nKEY=wom${bat\n", "line 2: a $ does not start a valid variable: put the value in single quotes"),
        ("KEY=-----BEGIN\nwom+bat/\n", "line 2: unexpected character in a variable name: quote a value that has"),
    ],
)
def test_an_error_in_a_file_of_variables_names_only_the_line(tmp_path: Path, content: str, message: str) -> None:
    (tmp_path / "web.env").write_text(content)

    with pytest.raises(BadStack) as caught:
        merged(tmp_path, "services: {web: {image: w, env_file: web.env}}")

    assert str(caught.value).startswith(f"{tmp_path}/web.env, {message}")
    assert "bat" not in str(caught.value).removeprefix(str(tmp_path))


@pytest.mark.integration
def test_a_rejected_value_from_the_settings_is_masked(tmp_path: Path) -> None:
    (tmp_path / ".env").write_text("PORT=wombat")

    with pytest.raises(BadStack, match=r"\*") as caught:
        merged(tmp_path, "services: {web: {image: w, ports: ['${PORT}:80']}}")

    assert "wombat" not in str(caught.value)


@pytest.mark.integration
def test_the_values_that_messages_must_mask(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("SHOP_TOKEN", "heron")
    (tmp_path / ".env").write_text("PIN=otter")
    (tmp_path / "web.env").write_text("LICENCE=wombat")

    _, found = service(
        tmp_path, "env_file: web.env, command: '${PIN} ${SHOP_TOKEN}', environment: [DB_PASS=lynx, A=dev]"
    )

    assert set(found.confidential) == {"heron", "otter", "wombat", "lynx"}


@pytest.mark.integration
@pytest.mark.parametrize("is_included", [False, True])
@pytest.mark.parametrize(
    "setting",
    [
        "environment: {A: 'ann/${LOGIN}'}",
        "environment: [LOGIN]",
        "command: 'serve ${LOGIN}'",
        "build: {context: ., args: [LOGIN]}",
    ],
)
def test_values_from_the_shell_are_confidential(
    setting: str, is_included: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("LOGIN", "Winter-Lake-26")
    monkeypatch.setenv("UNUSED", "Summer-Lake-27")
    text = f"services: {{web: {{image: w, {setting}}}}}"
    (tmp_path / "web.yml").write_text(text)

    found = merged(tmp_path, "include: [web.yml]" if is_included else text)

    assert set(found.confidential) == {"Winter-Lake-26"}


@pytest.mark.integration
def test_harmless_values_from_the_shell_stay_readable(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    variables = {"TAG": "pr-12-9f8e7d6", "PORT": "8080", "RELEASE": "v1.4.2", "STAGE": "staging", "PWD": str(tmp_path)}
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    settings = "image: 'w:${TAG}', environment: [TAG, PORT, RELEASE, STAGE, HOME], working_dir: '${PWD}'"

    assert merged(tmp_path, f"services: {{web: {{{settings}}}}}").confidential == ()


@pytest.mark.integration
def test_values_that_only_the_application_reads_are_confidential(tmp_path: Path) -> None:
    (tmp_path / "app").mkdir()
    (tmp_path / ".env").write_text("export MAIL=teapot7 # of Ann\nKEY='first\nsecond'\n")
    (tmp_path / "app/.env.local").write_text('URL="smtp://ann:kettle8@mail"')
    (tmp_path / "app/.env.example").write_text("NAME=orders")

    found = merged(tmp_path, "services: {web: {image: w, volumes: ['./app:/app']}}").confidential

    assert {"teapot7", "second", "kettle8", "orders"}.difference(found) == {"orders"}


@pytest.mark.integration
def test_ordinary_words_are_confidential_only_under_secret_names(tmp_path: Path) -> None:
    (tmp_path / ".env").write_text("LEVEL=ERROR\nLOG=info\r\nDB_HOST='localhost'\nDB_PORT=5432\nDB_PW=otter\nA=teapot7")

    _, found = service(tmp_path, "env_file: .env, command: '${LEVEL}'")

    assert set(found.confidential) == {"otter", "teapot7"}
