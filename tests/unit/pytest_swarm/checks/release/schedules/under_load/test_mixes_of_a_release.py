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
