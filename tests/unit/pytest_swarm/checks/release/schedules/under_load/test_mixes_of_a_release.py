"""Which mixes of versions a release gets, and which services each one copies."""

import itertools

import pytest

from pytest_swarm.checks.release.steps.mixes.plan import Tiers, plan_mixes, unmixed_pairs
from pytest_swarm.cluster.services.service_copy import code_of

WEB = ("web",)
WORKER = ("worker",)


def planned(tiers, **keywords):
    mixes = plan_mixes(tiers, **{"is_rolled_back": False, **keywords})
    return [(mix.state.value, *mix.servers, *mix.workers) for mix in mixes]


@pytest.mark.parametrize(
    ("tiers", "mixes"),
    [
        (Tiers(), []),
        (Tiers(workers=WORKER), []),
        (Tiers(WEB), []),
        (Tiers(WEB, overlapping=WEB), [("old-web", "web")]),
        (Tiers(WEB, workers=WORKER), [("old-workers", "worker"), ("old-web", "web")]),
        (Tiers(WEB, ("api",)), [("old-back-ends", "api"), ("new-back-ends", "web")]),
    ],
)
def test_only_the_mixes_that_differ_are_planned(tiers, mixes):
    assert planned(tiers) == mixes


@pytest.mark.parametrize("web", [("a",), ("a", "b"), ("a", "b", "c", "d")])
def test_each_pair_of_any_call_graph_is_mixed_in_both_directions_or_reported(web):
    possible = list(itertools.combinations("abcd", 2))
    for count in range(1, len(possible) + 1):
        for pairs in itertools.combinations(possible, count):
            tiers = Tiers(web, tuple(name for name in "abcd" if name not in web), pairs=pairs)
            old = [set(mix.servers) for mix in plan_mixes(tiers, is_rolled_back=False)]

            mixed = {pair for pair in pairs if all(any(own & {*pair} == {name} for own in old) for name in pair)}

            assert set(unmixed_pairs(tiers)) == set(pairs) - mixed
            assert count > 2 or mixed == set(pairs)


def test_after_a_rollback_the_copies_have_the_new_version():
    assert planned(Tiers(WEB, overlapping=WEB), is_rolled_back=True) == []
    assert planned(Tiers(WEB, workers=WORKER), is_rolled_back=True) == [("old-web", "worker"), ("old-workers", "web")]


def test_the_old_web_service_is_also_the_reference_for_missing_urls():
    assert planned(Tiers(WEB), needs_old_web=True) == [("old-web", "web")]


@pytest.mark.parametrize(("overlapping", "overlaps"), [((), [True, False]), (WEB, [True, True])])
def test_an_old_server_counts_only_if_it_outlives_the_start_of_the_new_version(overlapping, overlaps):
    mixes = plan_mixes(Tiers(WEB, workers=WORKER, overlapping=overlapping), is_rolled_back=False)

    assert [mix.has_overlap for mix in mixes] == overlaps


def test_a_restart_or_a_limit_is_no_other_version():
    def spec(image="shop:1", **template):
        return {"TaskTemplate": {"ContainerSpec": {"Image": image}, **template}}

    assert code_of(spec()) == code_of(spec(ForceUpdate=1, Resources={"Limits": {"NanoCPUs": 1}}))
    assert code_of(spec()) != code_of(spec("shop:2"))


@pytest.mark.parametrize("tiers", [Tiers(WEB, workers=WORKER), Tiers(WEB, ("api",), WORKER)])
def test_after_a_rollback_every_mix_counts_even_if_the_servers_never_overlap(tiers):
    mixes = plan_mixes(tiers, is_rolled_back=True)

    assert {mix.has_overlap for mix in mixes} == {True}


@pytest.mark.parametrize(("overlapping", "counted"), [(WEB, "new-back-ends"), (("api",), "old-back-ends")])
def test_a_mix_of_servers_needs_the_overlap_of_its_old_one(overlapping, counted):
    mixes = plan_mixes(Tiers(WEB, ("api",), overlapping=overlapping), is_rolled_back=False)

    assert [mix.state for mix in mixes if mix.state.mixes_servers and mix.has_overlap] == [counted]


@pytest.mark.parametrize(
    ("tiers", "is_rolled_back", "spans"),
    [
        (Tiers(WEB), False, ["old-to-new"]),
        (Tiers(WEB), True, ["old-to-new", "new-to-old"]),
        (Tiers(WEB, overlapping=WEB), False, ["old-to-new", "new-to-old"]),
        (Tiers(workers=WORKER), True, []),
    ],
)
def test_a_new_page_meets_an_old_server_only_in_an_overlap_or_a_rollback(tiers, is_rolled_back, spans):
    mixes = plan_mixes(tiers, is_rolled_back=is_rolled_back, can_span=True)

    assert [(mix.state, mix.has_overlap) for mix in mixes if mix.state.is_span] == [(span, True) for span in spans]


@pytest.mark.parametrize("is_rolled_back", [False, True])
def test_a_mix_names_the_worker_or_the_caller_and_its_version(is_rolled_back):
    tiers = Tiers(("proxy", "web"), ("api",), WORKER, pairs=[("proxy", "web"), ("web", "api")])

    meetings = {mix.state: mix.services for mix in plan_mixes(tiers, is_rolled_back=is_rolled_back)}

    assert {state: (each.subjects, each.others, each.is_subject_new) for state, each in meetings.items()} == {
        "old-workers": (WORKER, ("proxy", "web"), False),
        "old-web": (WORKER, ("proxy", "web"), True),
        "old-back-ends": (WEB, ("api",), True),
        "new-back-ends": (WEB, ("api",), False),
        "old-callees": (("proxy",), WEB, True),
        "new-callees": (("proxy",), WEB, False),
    }


def test_a_mix_of_servers_keeps_the_workers_of_the_stack():
    mixes = plan_mixes(Tiers(WEB, ("api",), WORKER), is_rolled_back=True)

    assert [mix.workers for mix in mixes if mix.state.mixes_servers] == [(), ()]
