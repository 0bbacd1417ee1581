"""The Compose settings of a verdict become one file that is safe to apply unedited."""

import shutil
import subprocess
from dataclasses import replace

import pytest
import yaml

from pytest_swarm.analysis.audits.collection import Audits
from pytest_swarm.analysis.causes import fixes
from pytest_swarm.analysis.causes.causes import Cause, find_causes
from pytest_swarm.analysis.causes.fixes import Fix, Form
from pytest_swarm.analysis.stack_files import StackFiles
from pytest_swarm.cluster.compose.compose_files import resolve
from pytest_swarm.cluster.compose.plan import plan_stack
from pytest_swarm.measure.result_files import save_files
from pytest_swarm.verdict.model import Problem
from pytest_swarm.verdict.override import override_of
from tests.unit.pytest_swarm import proofs
from tests.unit.pytest_swarm.analysis.causes.scenes import IN_GAP, REFUSED, loss_in
from tests.unit.pytest_swarm.verdict.releases import release

START_FIRST = fixes.start_first("update_config")
BY_HAND = Fix(instruction="COPY busybox /")


def problem(*settings, service="web", form=Form.COMPOSE, title="It fails"):
    return Problem(code="c", title=title, fix="Do this:", fixes=fixes.for_service(settings, service, form))


def services_of(*problems):
    return yaml.safe_load(override_of(problems).text)["services"]


def test_the_settings_of_all_problems_and_services_are_merged():
    assert services_of(
        problem(START_FIRST, fixes.stop_grace_period(20)),
        problem(Fix("deploy.labels", {"a.b": "true"}), fixes.stop_grace_period(15)),
        problem(fixes.entrypoint(["sh", "-c", "kill $!"]), service="no", title="It logged\nservices: 1\x00"),
    ) == {
        "web": {
            "deploy": {"update_config": {"order": "start-first"}, "labels": {"a.b": "true"}},
            "stop_grace_period": "35s",
        },
        "no": {"entrypoint": ["sh", "-c", "kill $$!"]},
    }


@pytest.mark.parametrize("obstacle", [BY_HAND, fixes.stop_signal("SIGINT")], ids=["instruction", "conflict"])
def test_a_fix_that_cannot_be_applied_whole_is_left_out_and_named(obstacle):
    problems = problem(fixes.stop_signal("SIGQUIT")), problem(START_FIRST, obstacle, title="It is down")

    assert services_of(*problems) == {"web": {"stop_signal": "SIGQUIT"}}
    assert "# Not fixed here: It is down." in override_of(problems).text


def test_an_alternative_stands_in_for_an_instruction_but_does_not_join_a_setting():
    alternative = Fix("stop_signal", "SIGINT", is_alternative=True)

    assert list(services_of(problem(BY_HAND, alternative))["web"]) == ["stop_signal"]
    assert list(services_of(problem(START_FIRST, alternative))["web"]) == ["deploy"]


def test_a_service_without_a_compose_file_gets_no_override():
    assert override_of([problem(START_FIRST, form=Form.DEPLOY), problem(BY_HAND)]) is None


CHECK = fixes.healthcheck(["curl", "/"])
ALL_SETTINGS = (
    *(CHECK, START_FIRST, fixes.start_first("rollback_config"), Fix("deploy.endpoint_mode", "vip")),
    *(fixes.entrypoint(["sh", "-c", "kill $!"]), fixes.stop_signal("SIGQUIT"), fixes.stop_grace_period(20)),
)
weekly = pytest.mark.weekly


@pytest.mark.integration
@pytest.mark.skipif(not shutil.which("docker"), reason="needs the docker command, but no engine")
@pytest.mark.parametrize(
    ("version", "healthcheck", "edits"),
    [
        ("3.8", {"retries": 5}, []),
        ("3.3", {"disable": True}, ['raise `version` to "3.7"', "remove `healthcheck.disable` from web"]),
        pytest.param("", {"test": ["CMD", "pgrep", "x"]}, ["remove `healthcheck.test` from web"], marks=weekly),
        pytest.param("3.10", {"test": ["NONE"]}, ["remove `healthcheck.test` from web"], marks=weekly),
        pytest.param("3", {}, [], marks=weekly),
    ],
)
def test_compose_merges_it_at_once_and_a_swarm_after_the_edits_that_it_names(tmp_path, version, healthcheck, edits):
    own = tmp_path / "stack.yml"

    def write_own(version, healthcheck):
        services = yaml.safe_dump({"services": {"web": {"image": "shop", "healthcheck": healthcheck}}})
        own.write_text(f'version: "{version}"\n{services}' if version else services)

    write_own(version, healthcheck)
    override = override_of([problem(*ALL_SETTINGS)], plan_stack("shop", resolve([own], print), "ingress").files)
    (added := tmp_path / override.name).write_text(override.text)

    by_compose = resolve([own, added], print).configuration
    assert override.edits.partition("yours: ")[2].rstrip(".") == ", and ".join(edits)
    if edits:
        write_own("3.7" if "3.7" in override.edits else version, {})
    command = ["docker", "stack", "config", "-c", own, "-c", added]
    by_swarm = yaml.safe_load(subprocess.run(command, stdout=subprocess.PIPE, check=True).stdout)

    for merged in (by_compose, by_swarm):
        web = merged["services"]["web"]
        assert (web["healthcheck"]["test"], web["healthcheck"].get("disable")) == (["CMD", "curl", "/"], None)
        assert web["deploy"]["update_config"]["order"] == web["deploy"]["rollback_config"]["order"] == "start-first"


def test_the_verdict_and_the_file_say_what_to_edit_for_a_swarm(tmp_path):
    run = saved(tmp_path, START_FIRST, StackFiles("3.3"))

    (file,) = tmp_path.iterdir()
    for text in (run.explain(), file.read_text()):
        assert 'only after you edit yours: raise `version` to "3.4".' in text


def saved(folder, setting, files=None):
    run = release(Audits(), (Cause.ONE_REPLICA, range(160, 165)))
    run = replace(run, service=replace(run.service, stack_files=files))
    cause = proofs.revised(run.inferred[0], settings=problem(setting).fixes)
    return save_files(replace(run, inferred=(cause,), config=replace(run.config, results=folder)))


def test_the_verdict_names_the_file_and_a_later_run_keeps_it(tmp_path):
    first = saved(tmp_path, START_FIRST)
    (file,) = tmp_path.iterdir()
    saved(tmp_path, fixes.stop_signal("SIGINT"))

    assert f'deploy_stack():\n  "{file}"\n' in first.explain()
    assert "order: start-first" in file.read_text()


def test_a_file_that_cannot_be_written_costs_only_a_warning(tmp_path):
    assert "warning: the Compose file with the fixes was not saved" in saved(tmp_path / "gone", START_FIRST).explain()


@pytest.mark.parametrize(
    ("scene", "is_said"),
    [(IN_GAP | {"is_for_compose_up": True}, True), (IN_GAP, False), ({"is_for_compose_up": True}, False)],
    ids=["update order", "a swarm's file", "healthcheck"],
)
def test_a_fix_says_if_compose_ignores_it(scene, is_said):
    run = loss_in(REFUSED | scene).run

    (cause,) = find_causes(run.ledger, run.tasks, run.facts)

    assert cause.settings
    assert ("applies" in dict(cause.evidence)) is is_said
