"""The experiments of a scripted stack, from the failure to the verdict."""

from types import SimpleNamespace

import pytest

from pytest_swarm.analysis.audits.release.experiments import Part, PartKind
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.checks.release.observers.stores.emptied_stores import EmptiedStores, StoreReading
from pytest_swarm.checks.release.steps.experiments import investigator, step
from pytest_swarm.stack.client.versions import CopyFailed
from tests.unit.pytest_swarm.checks.release.scripted_stack import Site

PARTS = (
    Part(PartKind.TASKS),
    Part(PartKind.STORE, "cache"),
    Part(PartKind.VOLUME, "assets"),
    Part(PartKind.STORE, "db", needs_setup=True),
)
UNEXPLAINED = "GET /list fails on the new version, and the run does not show why"


def on_new(state, path, _):
    return 500 if path == "/list" and not state.has_old_server else 200


def cured_by(part):
    return lambda fresh, path, _: 500 if path == "/list" and part not in fresh else 200


def lines(problem):
    return {evidence.label: evidence.text for evidence in problem.evidence}


@pytest.mark.parametrize(
    ("part", "title", "fix", "tried"),
    [
        ("cache", "in cache, and works with an empty one", "cache key", "new users and fresh tasks"),
        ("assets", "in the volume assets, and works with a fresh one", "at each start", "tasks and fresh cache"),
        ("db", "left in db, and works with a fresh one", "old format", "fresh cache and fresh volume assets"),
        ("tasks", "works on a task that has just started", "uses up", "without effect: new users"),
        (
            "nothing",
            "by itself, also with fresh tasks, cache, volume assets and db",
            "If it changes",
            "volume assets and fresh db",
        ),
    ],
)
def test_the_verdict_names_the_one_part_that_cures_the_failure(stack, part, title, fix, tried):
    site = stack(on_new, parts=PARTS, in_experiment=cured_by(part)).release()

    (problem,) = site.problems
    assert problem.title.startswith("GET /list fails")
    assert problem.title.endswith(title)
    assert fix in problem.fix
    assert lines(problem)["tried"].endswith(tried)
    assert sorted(site.closed) == sorted(site.private_stacks)
    assert len(site.private_stacks) <= 3


@pytest.mark.integration
@pytest.mark.parametrize(
    ("read_back", "created_by", "title"),
    [
        (("!!!", "!+", "++"), "POST /list", "GET /list fails on the records that the old version created"),
        (("!!!", "!+", "++"), "POST /lists", "by itself"),
        (("!!!", "!!", "!!"), "POST /list", "by itself"),
        (("!+!", "++", "++"), "POST /list", "by itself"),
        (("---", "++", "++"), "POST /list", "by itself"),
    ],
)
def test_records_of_both_versions_are_compared_if_the_seeds_fail_too(stack, read_back, created_by, title):
    site = stack(on_new, app=lambda _: "Home", read_back=read_back, created_by=created_by).release()

    (problem,) = site.problems
    assert title in problem.title


def test_the_experiments_add_nothing_that_the_verdict_counts(stack):
    cured, broken = (stack(on_new, in_experiment=cured_by(part)).release() for part in ("cache", "nothing"))

    assert cured.rows == broken.rows


@pytest.mark.parametrize(
    "site",
    [
        {},
        {"respond": on_new, "log": lambda state: [("web", 'column "due" does not exist')] * (state is State.NEW)},
    ],
    ids=["a pass", "a missing column"],
)
def test_no_experiment_runs_without_an_open_question(stack, site):
    assert stack(**site).release().audit.investigation.experiments == ()


def of_returning_users(state, path, started):
    return 500 if path == "/list" and not state.has_old_server and started is State.OLD else 200


def test_returning_users_are_the_cause_if_further_new_users_succeed_too(stack):
    site = stack(of_returning_users).release()

    assert site.problems[0].title.endswith("whose session began on the old version, and works for new users")
    assert site.audit.investigation.experiments[0].tallies[0].successes == 8
    assert site.private_stacks == []


def test_new_users_who_were_only_lucky_in_the_sweeps_lead_to_the_store(stack):
    site = stack(of_returning_users, in_experiment=cured_by("cache"))

    def find_parts(*_):
        site.respond = on_new
        return SimpleNamespace(sources=site.parts, servers=["web"])

    site.release(after_users=lambda: site.patch.setattr(step, "find_parts", find_parts))

    assert "left in cache" in site.problems[0].title


def test_a_failure_that_expires_during_the_experiments_has_no_cure(stack):
    site = stack(on_new, parts=PARTS, in_experiment=lambda _, path, __: 200)
    site.respond = lambda *request: on_new(*request) if not site.private_stacks else 200

    (problem,) = site.release().problems

    assert (problem.title, problem.fix) == (UNEXPLAINED, "")
    assert lines(problem)["tried"].endswith("on the stack: GET /list failed 0 of 8 times")


def test_another_failure_is_no_cure(stack):
    def respond(fresh, path, _):
        return 200 if path != "/list" else 404 if "cache" in fresh else 500

    (problem,) = stack(on_new, in_experiment=respond).release().problems

    assert (problem.title, problem.fix) == (UNEXPLAINED, "")


def test_a_fresh_installation_that_breaks_other_routes_proves_nothing(stack):
    def respond(fresh, path, _):
        return 500 if path == "/list" or "db" in fresh else 200

    (problem,) = stack(on_new, in_experiment=respond).release().problems

    assert problem.title == UNEXPLAINED
    assert lines(problem)["tried"].endswith("GET /export failed only here")


def test_a_copy_that_does_not_start_is_named_and_removed(stack, monkeypatch):
    private_stack = Site._private_stack

    def refuse(_):
        raise CopyFailed("db exited")

    def without_database(site, *arguments):
        copy = private_stack(site, *arguments)
        copy.start = refuse if site.parts[-1] in arguments[-1].fresh else copy.start
        return copy

    monkeypatch.setattr(Site, "_private_stack", without_database)
    site = stack(on_new).release()

    assert (site.problems[0].title, site.problems[0].fix) == (UNEXPLAINED, "")
    assert "fresh cache; no result for new users, with fresh tasks, cache, db: db exited" in str(site.problems)
    assert sorted(site.closed) == sorted(site.private_stacks)


def test_the_experiments_end_at_their_time_limit(stack, monkeypatch):
    monkeypatch.setattr(investigator, "MAX_SECONDS", -1.0)

    (problem,) = stack(on_new).release().problems

    assert problem.title == UNEXPLAINED
    assert "the experiments had taken" in lines(problem)["tried"]


def lacks_upload(state, path, started):
    return 404 if path == "/list" and not state.has_old_server and started is State.OLD else 200


@pytest.mark.parametrize(
    ("elsewhere", "title"),
    [(404, "because the new version stores files outside its volumes"), (200, "and works for new users")],
)
def test_files_outside_the_volumes_are_the_cause_only_if_another_task_misses_them(stack, elsewhere, title):
    def respond(_, path, started):
        return elsewhere if path == "/list" and started != "copy" else 200

    (problem,) = stack(lacks_upload, in_experiment=respond, new_files=("/app/uploads/a.pdf",)).release().problems

    assert problem.title.endswith(title)
    assert lines(problem)["seen"] == "new web writes files in /app/uploads, which is in no volume"


@pytest.mark.parametrize(("written", "notes"), [("", 1), ("/app/cache/a", 0)])
def test_such_files_alone_are_a_note_if_the_old_version_has_none_there(stack, written, notes):
    site = stack(written=written, new_files=("/app/cache/b/c",)).release()

    assert (site.rollout, site.conclusion.warnings) == ("safe", ())
    assert sum("in no volume" in note for note in site.conclusion.notes) == notes


def signed_out_from(first, *, until=None):
    def respond(state, _, started):
        has_begun = list(State).index(state) >= list(State).index(first)
        return 401 if has_begun and state is not until and started is State.OLD else 200

    return respond


def flushed_before(first):
    return lambda state: int(list(State).index(state) >= list(State).index(first))


@pytest.mark.parametrize(("state", "step"), [(State.MIGRATED, "migration"), (State.NEW, "update")])
def test_an_emptied_store_is_the_cause_of_signing_users_out(stack, state, step):
    (problem,) = stack(signed_out_from(state), flushes=flushed_before(state)).release().problems

    assert problem.title.startswith("The release empties cache")
    assert lines(problem)["seen"] == f"cache was emptied during the {step}"


@pytest.mark.parametrize(
    "site",
    [
        {"respond": signed_out_from(State.NEW, until=State.OLD_WEB), "flushes": flushed_before(State.NEW)},
        {"respond": signed_out_from(State.NEW), "flushes": flushed_before(State.MIGRATED)},
        {"respond": signed_out_from(State.NEW), "flushes": lambda state: 1 + list(State).index(state)},
    ],
    ids=["the old version still knows them", "in an earlier step", "also before the release"],
)
def test_an_emptied_store_is_not_blamed_for_a_coincidence(stack, site):
    assert "rejects sessions" in stack(**site).release().problems[0].title


def test_an_emptied_cache_alone_is_a_note(stack):
    site = stack(flushes=flushed_before(State.MIGRATED)).release()

    assert (site.rollout, site.conclusion.warnings) == ("safe", ())
    assert "cache was emptied during the migration" in site.conclusion.notes


def test_a_store_that_restarts_before_the_migration_is_not_emptied_by_it():
    tasks = iter(["first", "second"])
    stores = EmptiedStores(lambda: {"cache": StoreReading(next(tasks), 0, is_durable=False)})
    stores.after_sweep(State.OLD)

    assert [row.example.text for row in stores.before_sweep(State.MIGRATED)] == ["was emptied by its restart"]


def test_a_migration_that_damages_something_unseen_gets_no_fix(stack):
    (problem,) = stack(signed_out_from(State.MIGRATED)).release().problems

    assert (problem.code, problem.fix) == ("data-lost", "")


def test_a_temporary_file_is_no_note(stack):
    site = stack(new_files=("/tmp/php4kQ1xz",), keeps_new_files=False).release()

    assert not any("in no volume" in note for note in site.conclusion.notes)


def test_a_request_that_a_fresh_copy_misses_does_not_void_its_experiment(stack):
    missed = iter([502])

    def respond(fresh, path, _):
        return 500 if path == "/list" else next(missed, 200) if "db" in fresh else 200

    (problem,) = stack(on_new, in_experiment=respond).release().problems

    assert list(missed) == []
    assert "by itself, also with fresh tasks" in problem.title
