"""Compose files as users write them: how Docker Compose reads them, and what a swarm gets."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from pytest_swarm.cluster.compose.compose_files import BadStack, find_file, resolve
from pytest_swarm.cluster.compose.plan import plan_stack
from pytest_swarm.cluster.compose.service_build import build_of
from tests.unit.pytest_swarm.cluster.compose.compose_texts import merged, service

TEXT = "services:\n  web:\n    image: 'shöp:1'\n"


@pytest.mark.integration
@pytest.mark.parametrize(("encoding", "end"), [("utf-8", "\r"), ("utf-8-sig", "\r\n")])
def test_a_file_is_read_as_it_was_saved(tmp_path: Path, encoding: str, end: str) -> None:
    file = tmp_path / "compose.yml"
    file.write_bytes(TEXT.replace("\n", end).encode(encoding))

    assert resolve([file], print).configuration == {"services": {"web": {"image": "shöp:1"}}}


@pytest.mark.integration
def test_a_file_in_utf_16_is_refused(tmp_path: Path) -> None:
    """Compose would read it, but the variables that it uses would be missed, and so not masked."""
    (tmp_path / "compose.yml").write_text(TEXT, "utf-16")

    with pytest.raises(BadStack, match="line 1 is not valid UTF-8: save the file as UTF-8"):
        resolve([tmp_path / "compose.yml"], print)


def test_a_file_is_found_whatever_its_letter_case(tmp_path: Path) -> None:
    (tmp_path / "Docker-Compose.YML").write_text(TEXT)

    assert find_file(tmp_path / "docker-compose.yml").name == "Docker-Compose.YML"
    with pytest.raises(BadStack, match=r"there is no file .*stack\.yml: .* has Docker-Compose\.YML"):
        find_file(tmp_path / "stack.yml")


@pytest.mark.integration
def test_paths_are_relative_to_a_symlink_not_to_its_target(tmp_path: Path) -> None:
    for name in ("shared", "shop"):
        (tmp_path / name).mkdir()
    (tmp_path / "shared" / "compose.yml").write_text("services: {web: {image: w, volumes: ['./data:/data']}}")
    (tmp_path / "shop" / "compose.yml").symlink_to(tmp_path / "shared" / "compose.yml")

    found = resolve([find_file(tmp_path / "shop" / "compose.yml")], print)

    assert found.configuration["services"]["web"]["volumes"][0]["source"] == f"{tmp_path}/shop/data"


@pytest.mark.integration
@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("services:\n\tweb: {}\n", r"compose\.yml, line 2 is indented with a tab: YAML allows only spaces"),
        (
            "services:\N{NO-BREAK SPACE}\n  web: {}\n",
            "line 2 or the previous line has a no-break space: use a plain space",
        ),
        ("services:\n  web: {image: caf\udce9}\n", r"compose\.yml, line 2 is not valid UTF-8: save the file as UTF-8"),
        ("services: [web]", r"^compose\.yml: services must be a mapping$"),
        ("services: {web: {imagee: x}}", r"services\.web.*imagee"),
        ("services: {a: {extends: a}}", "Circular reference: a in "),
        ("include: none.yml", r"none\.yml"),
        ("services: {a: {image: a, env_file: a.env}}", r"env file .*/a\.env is missing: create it"),
        (
            "services: {a: {image: a, volumes: ['data:/d']}}",
            "service a uses the volume data, which the file does not define",
        ),
        ("services: {a: {image: a, networks: [n]}}", "service a uses the network n, which the file does not define"),
        (
            "services: {a: {image: a, secrets: [s]}}\nsecrets: {s: {environment: NOT_SET}}",
            "the secret s comes from the variable NOT_SET, which is not set",
        ),
    ],
)
def test_an_invalid_compose_file_is_one_line(tmp_path: Path, text: str, message: str) -> None:
    (tmp_path / "compose.yml").write_bytes(text.encode(errors="surrogateescape"))

    with pytest.raises(BadStack, match=message) as caught:
        resolve([tmp_path / "compose.yml"], print)

    assert "\n" not in str(caught.value)


@pytest.mark.integration
@pytest.mark.parametrize(
    ("content", "problem"),
    [
        ("TAG=1\r\n".encode("utf-16"), "is UTF-16: save the file as UTF-8"),  # as PowerShell writes it
        (b"if [ -e x ]; then\nTAG=1\nfi\n", "line 1: unexpected character"),
    ],
)
def test_unrelated_settings_are_ignored_unless_a_service_needs_them(
    tmp_path: Path, content: bytes, problem: str
) -> None:
    (tmp_path / ".env").write_bytes(content)

    (note,) = merged(tmp_path, TEXT).notes
    assert note.startswith("ignored: ")
    assert problem in note
    with pytest.raises(BadStack, match=problem):
        resolve(list(tmp_path.glob("*.y*ml")), print, needs_dotenv=True)
    with pytest.raises(BadStack, match=problem):
        merged(tmp_path, "services: {web: {image: w, env_file: .env}}")


@pytest.mark.integration
@pytest.mark.parametrize(
    ("name", "content"),
    [
        (".env", b"A=secret\rTAG=2\r"),
        ("web.env", b"# secret\rA=1\rB=2\n"),
        pytest.param("web.env", b'A="secret"\r!\r', marks=pytest.mark.weekly, id="Compose rejects it"),
    ],
)
def test_an_env_file_with_bare_cr_line_ends_is_named(tmp_path: Path, name: str, content: bytes) -> None:
    (tmp_path / "web.env").write_bytes(b"A=1\r\nB=2\r")
    (tmp_path / name).write_bytes(content)

    with pytest.raises(BadStack, match=f"{name} has bare CR line ends, .*: save it with LF") as caught:
        merged(tmp_path, "services: {web: {image: 'w:${TAG-1}', env_file: web.env}}")

    assert "secret" not in str(caught.value)


@pytest.mark.integration
def test_an_env_file_in_another_encoding_is_refused_without_its_value(tmp_path: Path) -> None:
    (tmp_path / "web.env").write_text("A=1\nSHOP=Café\n", "cp1252")

    with pytest.raises(BadStack, match=r"web\.env, line 2: a character is not UTF-8: save the file as UTF-8$"):
        merged(tmp_path, "services: {web: {image: w, env_file: web.env}}")


@pytest.mark.integration
def test_variables_are_interpolated_anywhere(tmp_path: Path) -> None:
    """A path with a variable cannot be read without its value."""
    (tmp_path / ".env").write_text("FOLDER=parts\nPAIR=A=b\nUNUSED=x\n")
    (tmp_path / "parts").mkdir()
    (tmp_path / "parts" / "web.yml").write_text("services: {base: {image: b}}")
    text = """
include: ["${FOLDER}/web.yml"]
services:
  web:
    extends: {file: "${FOLDER}/web.yml", service: base}
    environment: [spring.profiles.active, "${PAIR}"]
    volumes: ["data:/data"]
volumes: {data: {external: "${IS_EXTERNAL:-false}"}}
"""
    found = merged(tmp_path, text)

    assert found.configuration["services"]["web"]["environment"] == {"A": "b"}
    assert found.notes == (f"FOLDER, PAIR from {tmp_path}/.env, which docker stack deploy does not read",)


@pytest.mark.integration
def test_a_later_file_overrides_ports_and_external_resources(tmp_path: Path) -> None:
    first, second = tmp_path / "compose.yml", tmp_path / "test.yml"
    first.write_text(
        "services: {web: {image: w, ports: ['80:80', '90-91:90'], secrets: [key]}}\nsecrets: {key: {external: true}}"
    )
    second.write_text("services: {web: {ports: ['80:8080', '80:80/udp']}}\nsecrets: {key: {file: ./key}}")

    found = resolve([first, second], print).configuration

    ports = [(port["published"], port["target"], port["protocol"]) for port in found["services"]["web"]["ports"]]
    assert sorted(ports) == [(80, 80, "udp"), (80, 8080, "tcp"), (90, 90, "tcp"), (91, 90, "tcp")]
    assert found["secrets"] == {"key": {"file": str(tmp_path / "key")}}


@pytest.mark.integration
def test_a_file_past_the_limit_is_refused(tmp_path: Path) -> None:
    with pytest.raises(BadStack, match=r"has 4,000,001 bytes: expected a compose file of at most 4,000,000"):
        merged(tmp_path, "#" * 4_000_001)


@pytest.mark.integration
def test_variables_come_from_the_shell_and_from_dot_env(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / ".env").write_bytes(b"# ours\r\nTAG=7\r\nTOKEN='a&b $x' # secret\r\nSTAGE=file\r\nUNUSED=1\r\n")
    (tmp_path / "web.env").write_text("PORT=8000 # Only change...\nPROXIES='*'\n")
    monkeypatch.setenv("STAGE", "shell")
    text = "image: 'w:1', env_file: web.env, environment: [TOKEN, 'A=${TAG}', 'B=${STAGE}', 'C=$$TAG', UNSET]"

    body, found = service(tmp_path, text.removeprefix("image: 'w:1', "))

    expected = {"PORT": "8000", "PROXIES": "*", "TOKEN": "a&b $x", "A": "7", "B": "shell", "C": "$TAG"}
    assert body["environment"] == expected
    assert found.notes == (f"TAG, TOKEN from {tmp_path}/.env, which docker stack deploy does not read",)


@pytest.mark.integration
def test_an_unset_variable_is_named_as_a_possible_cause(tmp_path: Path) -> None:
    assert merged(tmp_path, "services: {web: {image: 'w:$NO_TAG'}}").hint == "NO_TAG is not set"


@pytest.mark.integration
@pytest.mark.parametrize(
    ("text", "expected", "note"),
    [
        ("depends_on: [db, not-there]", {}, ""),
        (
            "depends_on: {db: {condition: service_healthy}}",
            {},
            "the first deploy follows the conditions of depends_on (web), which a swarm ignores",
        ),
        ("scale: 2", {"deploy": {"replicas": 2}}, ""),
        ("deploy: {replicas: 0}", {"deploy": {"replicas": 0}}, ""),
        ("mem_limit: 1g", {"deploy": {"resources": {"limits": {"memory": "1073741824"}}}}, ""),
        ("cpus: 0.5", {"deploy": {"resources": {"limits": {"cpus": "0.5"}}}}, ""),
        ("restart: 'no'", {"deploy": {"restart_policy": {"condition": "on-failure"}}}, ""),
        ("restart: always, expose: [80]", {"restart": "always"}, ""),
        ("command: null, entrypoint: null", {}, ""),
        (
            "command: [serve], entrypoint: []",
            {"command": ["serve"], "entrypoint": [""]},
            'a swarm ignores entrypoint: [] (web); here it becomes `entrypoint: [""]`',
        ),
        (
            "read_only: true, tmpfs: '/tmp:size=1m'",
            {"read_only": True, "volumes": [{"type": "tmpfs", "target": "/tmp"}]},
            "a swarm ignores tmpfs (web); here it becomes a volume of `type: tmpfs`, without its options",
        ),
        ("privileged: true, gpus: all, tmpfs: /t", {}, "a swarm ignores gpus (web), privileged (web), tmpfs (web)"),
        ("environment: {A: true, B: 1}", {"environment": {"A": "true", "B": "1"}}, ""),
        ("hostname: '{{.Task.Slot}}'", {"hostname": "{{.Task.Slot}}"}, ""),
        ("healthcheck: {test: NONE, disable: true}", {"healthcheck": {"disable": True}}, ""),
        ("extra_hosts: ['a:1.2.3.4', 'b:::1']", {"extra_hosts": ["a:1.2.3.4", "b:::1"]}, ""),
        (
            "ports: [{target: 80, published: '8080', name: www, host_ip: 127.0.0.1}]",
            {"ports": [{"mode": "ingress", "target": 80, "published": 8080, "protocol": "tcp"}]},
            "a swarm ignores ports.host_ip (web)",
        ),
    ],
)
def test_keys_of_docker_compose_are_translated(tmp_path: Path, text: str, expected: dict[str, Any], note: str) -> None:
    body, found = service(tmp_path, text)

    assert body == expected
    assert found.notes == ((note,) if note else ())


@pytest.mark.integration
def test_names_that_only_docker_compose_gives_are_aliases(tmp_path: Path) -> None:
    body, found = service(
        tmp_path, "container_name: shop, links: ['db:redash', db], networks: {default: {aliases: [w]}}"
    )

    assert body["networks"] == {"default": {"aliases": ["w", "shop"]}}
    assert found.configuration["services"]["db"]["networks"] == {"default": {"aliases": ["redash"]}}
    assert list(found.depends_on["web"]) == ["db"]
    assert found.notes == (
        "docker stack deploy ignores links and container_name; here they become network aliases: "
        "shop (web), redash (db)",
    )


@pytest.mark.integration
@pytest.mark.parametrize("restart", ["", "restart: always", "deploy: {restart_policy: {condition: any}}"])
def test_a_job_that_others_wait_for_may_end(tmp_path: Path, restart: str) -> None:
    text = """
name: other
services:
  web: {image: w, depends_on: {migrate: {condition: service_completed_successfully}}}
  migrate:
    image: w
    """
    found = merged(tmp_path, text + restart)

    assert any("must complete" in each for each in found.notes) == bool(restart)
    assert found.configuration["services"]["migrate"]["deploy"] == {"restart_policy": {"condition": "on-failure"}}
    assert found.project == "other"


@pytest.mark.integration
def test_profiles_must_be_selected(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    text = "services: {web: {image: w}, debug: {image: d, profiles: [debug]}}"

    found = merged(tmp_path, text)

    assert list(found.configuration["services"]) == ["web"]
    assert found.notes == ("skipped, because COMPOSE_PROFILES does not include their profiles: debug",)
    monkeypatch.setenv("COMPOSE_PROFILES", "a,debug")
    assert set(merged(tmp_path, text).configuration["services"]) == {"web", "debug"}


@pytest.mark.integration
def test_extends_and_include_are_merged_by_compose_s_rules(tmp_path: Path) -> None:
    (tmp_path / "db").mkdir()
    (tmp_path / "db" / "compose.yml").write_text("services: {db: {image: 'db:${DB_TAG}'}}")
    (tmp_path / "db" / ".env").write_text("DB_TAG=9")  # this belongs to the included file
    text = """
include: [db/compose.yml]
services:
  base:
    image: b
    read_only: true
    healthcheck: {test: [CMD, "true"]}
    ports: ["443:443/tcp"]
    deploy: {update_config: {delay: 10s}}
  web:
    extends: base
    read_only: false
    healthcheck: {test: [CMD, "false"]}
    ports: ["443:443/udp"]
    deploy: {update_config: {delay: 0s}}
"""
    services = merged(tmp_path, text).configuration["services"]

    assert services["db"]["image"] == "db:9"
    web = services["web"]
    assert web["healthcheck"]["test"] == ["CMD", "false"]
    assert {port["protocol"] for port in web["ports"]} == {"tcp", "udp"}
    assert not web.get("read_only")
    assert "delay" not in web.get("deploy", {}).get("update_config", {})


@pytest.mark.integration
def test_several_files_may_repeat_a_value(tmp_path: Path) -> None:
    """`docker stack` duplicates each value, and then rejects its own output."""
    files = [tmp_path / "compose.yml", tmp_path / "more.yml"]
    for file in files:
        file.write_text("services: {web: {image: w, depends_on: [db], cap_add: [NET_RAW], dns: 1.1.1.1}}")

    body = resolve(files, print).configuration["services"]["web"]

    assert body == {"image": "w", "cap_add": ["NET_RAW"], "dns": ["1.1.1.1"]}


@pytest.mark.integration
def test_a_folder_whose_name_docker_rejects(tmp_path: Path) -> None:
    (tmp_path / "店").mkdir()

    assert merged(tmp_path / "店", TEXT).project == "stack"


@pytest.mark.integration
def test_a_config_may_be_a_text_and_a_secret_a_variable(tmp_path: Path) -> None:
    (tmp_path / ".env").write_text('KEY="a\nb"\n')
    text = (
        "services: {web: {image: w, configs: [site], secrets: [key]}}\n"
        "configs: {site: {content: 'costs $$5'}}\nsecrets: {key: {environment: KEY}}\n"
    )

    found = merged(tmp_path, text).configuration

    assert found["configs"] == {"site": {"content": "costs $5"}}
    assert found["secrets"] == {"key": {"content": "a\nb"}}


@pytest.mark.integration
@pytest.mark.parametrize("value", [None, "", "a-value"])
def test_the_secret_of_a_build_is_no_part_of_the_stack(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, value: str | None
) -> None:
    file = tmp_path / "compose.yml"
    file.write_text("services: {web: {build: {context: ., secrets: [s]}}}\nsecrets: {s: {environment: BUILD_TOKEN}}")
    if value is not None:
        monkeypatch.setenv("BUILD_TOKEN", value)

    merged = resolve([file], print)

    assert build_of(merged, "web").secrets()["s"]["content"] == (value or "")
    assert plan_stack("shop", merged, "ingress").configuration["secrets"] == {}


@pytest.mark.integration
def test_an_included_secret_comes_from_the_variables_of_its_own_project(tmp_path: Path) -> None:
    (tmp_path / "db").mkdir()
    (tmp_path / "db/.env").write_text("DB_TOKEN='a$b$$c'")
    (tmp_path / "db/a.yml").write_text(
        "services: {db: {image: a, secrets: [s]}}\nsecrets: {s: {environment: DB_TOKEN}}"
    )
    (tmp_path / "compose.yml").write_text("include: [db/a.yml]")

    assert resolve([tmp_path / "compose.yml"], print).configuration["secrets"]["s"]["content"] == "a$b$$c"
