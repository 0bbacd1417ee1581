"""Every budget key can fail: a scripted harm passes through the plugin's observers and checks, and breaks its limit."""

import argparse
import shlex

import pytest

from pytest_swarm.analysis import metrics
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.analysis.budget import Budget
from pytest_swarm.cli.dialects import FlagDialect
from pytest_swarm.options import build_options
from pytest_swarm.runtime.messages import KEYWORDS
from pytest_swarm.verdict.problems import problems_of
from tests.unit.pytest_swarm.measure.scripted_load import ScriptedLoad
from tests.unit.pytest_swarm.scripted_harms import CASES, exception_in_a_worker, lost_requests, on_new, swept

COMMAND = FlagDialect(argparse.ArgumentParser())
WITH_SWARMD = build_options({"engines": ("orchestrator",)}, {}, "--").budget


def test_every_key_has_a_harm():
    # The percentiles and the downtimes are families of keys.
    assert {case.values[1] for case in CASES} == {*metrics.METRICS, "p99", "downtime.shop"}


@pytest.mark.integration
@pytest.mark.parametrize(("harm", "key", "value"), CASES)
def test_a_harm_breaks_its_key(tmp_path, monkeypatch, harm, key, value):
    limit = 1 if key == metrics.MIN_REPLICAS_KEY else 0

    result = harm(ScriptedLoad(tmp_path, monkeypatch, f"{key}={limit}"))

    assert [verdict.seen for verdict in result.broken if verdict.key == key] == [pytest.approx(value)]


def run_of(harm, folder, limits):
    folder = folder / str(len(list(folder.iterdir())))
    folder.mkdir()
    with pytest.MonkeyPatch.context() as patch:
        load = ScriptedLoad(folder, patch, "")
        load.budget = limits
        return harm(load)


OF_DEFAULTS = [case.values[:2] for case in CASES if case.values[1] in {*metrics.DEFAULTS, metrics.UNEXPECTED_KEY}]


@pytest.mark.integration
@pytest.mark.parametrize("harm", dict(OF_DEFAULTS), ids=lambda harm: harm.__name__)
def test_a_harm_fails_by_default_until_the_printed_line_accepts_it(tmp_path, harm):
    result = run_of(harm, tmp_path, Budget())
    broken = {verdict.key.partition(".")[0] for verdict in result.broken}
    assert broken == {key for each, key in OF_DEFAULTS if each is harm}
    (in_test,), (in_command,) = (problems_of(result, dialect) for dialect in (KEYWORDS, COMMAND))

    limits = pasted_in_test(in_test.accepted_by)

    assert not run_of(harm, tmp_path, limits).broken
    # A command may offer lines for its settings instead.
    assert in_command.accept or pasted_in_command(in_command.accepted_by) == limits


def pasted_in_test(line):
    if line == "--swarm-engine=swarmd, if you deploy with swarmd":
        return WITH_SWARMD
    return Budget.of(eval(line.removeprefix("@")).kwargs)


def pasted_in_command(line):
    if line == "--engine=swarmd, if you deploy with swarmd":
        return WITH_SWARMD
    option, value = shlex.split(line)
    assert option == "--loss-budget"
    return Budget.parse(value)


def other_route(load):
    return swept(load, respond=on_new(500, paths=["/list"]))


def one_route(load):
    return swept(load, respond=on_new(500, paths=["/export"]))


def other_exception(load):
    return swept(load, log=lambda state: [("worker", "shop.errors.KeyError: 'currency'")] * (state is State.NEW))


@pytest.mark.parametrize(
    ("accepted", "line", "other"),
    [
        (one_route, 'routes_failed={"GET /export": "any"}', other_route),
        (exception_in_a_worker, 'errors_logged={"KeyError locale": "any"}', other_exception),
    ],
)
def test_the_printed_line_accepts_no_other_fault(tmp_path, accepted, line, other):
    (problem,) = problems_of(run_of(accepted, tmp_path, Budget()))
    assert problem.accepted_by == f"@pytest.mark.loss_budget({line})"

    assert run_of(other, tmp_path, pasted_in_test(problem.accepted_by)).broken


def test_some_words_of_an_error_accept_it(tmp_path):
    (problem,) = problems_of(run_of(other_exception, tmp_path, Budget()))

    assert '{"KeyError currency": "any"}' in problem.accepted_by
    assert not run_of(other_exception, tmp_path, Budget.parse("errors_logged.KeyError=any")).broken


@pytest.mark.parametrize(("route", "seen"), [("GET /", []), ("GET /a?b=1", [21])])
def test_the_losses_of_a_named_route_are_left_out(tmp_path, route, seen):
    result = run_of(lost_requests, tmp_path, Budget.parse(f"lost.{route}=any"))

    assert [verdict.seen for verdict in result.broken] == seen
