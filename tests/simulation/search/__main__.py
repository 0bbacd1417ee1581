"""Searches seeds for plans that break a property, and shrinks the first of each kind.

python -m tests.simulation.search --first 1000 --count 500
python -m tests.simulation.search --first 1234 --count 1 --timeline
python -m tests.simulation.search --bugs
"""

import argparse
import sys
from collections import defaultdict
from collections.abc import Callable
from concurrent.futures import ProcessPoolExecutor
from itertools import repeat

from pytest_swarm.plans.generator import draw_plan
from pytest_swarm.plans.plan import UpdatePlan, as_code
from pytest_swarm.plans.shrinking import shrink
from tests.simulation.search.bugs import BUGS
from tests.simulation.search.run import Outcome, PlannedHistory, run_plan
from tests.simulation.search.timeline import timeline
from tests.simulation.search.verdict import reasons_to_fail


def bug_of(seed: int, has_bugs: bool) -> Callable | None:
    return BUGS[seed % len(BUGS)] if has_bugs else None


def run_seed(seed: int, has_bugs: bool = False) -> Outcome:
    return run_plan(draw_plan(seed), seed, bug_of(seed, has_bugs))


def shrunk(seed: int, name: str, has_bugs: bool) -> UpdatePlan:
    def still_fails(plan: UpdatePlan) -> bool:
        return any(finding.name == name for finding in run_plan(plan, seed, bug_of(seed, has_bugs)).findings)

    return shrink(draw_plan(seed), still_fails)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--first", type=int, default=0, help="the first seed (default: 0)")
    parser.add_argument("--count", type=int, default=100, help="the number of seeds (default: 100)")
    parser.add_argument("--jobs", type=int, help="the number of processes (default: one for each CPU)")
    parser.add_argument("--timeline", action="store_true", help="print the tasks and changes of each shrunk plan")
    parser.add_argument("--bugs", action="store_true", help="plant a bug for each seed, and judge only the checker")
    options = parser.parse_args()
    seeds = range(options.first, options.first + options.count)
    seeds_by_name = defaultdict(list)
    with ProcessPoolExecutor(options.jobs) as pool:
        outcomes = dict(zip(seeds, pool.map(run_seed, seeds, repeat(options.bugs), chunksize=5), strict=True))
        for seed, outcome in outcomes.items():
            for name in {finding.name for finding in outcome.findings}:
                seeds_by_name[name].append(seed)
        reasons = list(reasons_to_fail(outcomes.values()))
        for name, failed in seeds_by_name.items():
            print(f"{name}, with {len(failed)} of the seeds, such as {failed[:8]}")
            arguments = f"--first {failed[0]} --count 1 --timeline{' --bugs' if options.bugs else ''}"
            print(f"  repeat: python -m tests.simulation.search {arguments}")
        # Shrinking can take minutes, which a tolerated miss is not worth.
        names = list(seeds_by_name) if reasons or options.timeline else []
        first_seeds = [seeds_by_name[name][0] for name in names]
        plans = pool.map(shrunk, first_seeds, names, repeat(options.bugs))
        for name, seed, plan in zip(names, first_seeds, plans, strict=True):
            history = PlannedHistory(plan, seed, bug_of(seed, options.bugs))
            finding = next(each for each in history.run().findings if each.name == name)
            print(f"{name}: {finding.message}\n  shrunk: {as_code(plan)}")
            if options.timeline:
                print(timeline(history.truth))
    failures = sum(bool(outcome.findings) for outcome in outcomes.values())
    untested = [seed for seed, outcome in outcomes.items() if outcome.policy.untested]
    replacements = sum(outcome.policy.replacements for outcome in outcomes.values())
    print(f"seeds {seeds[0]} to {seeds[-1]}: {failures} have a finding, in {replacements} replacements")
    if options.bugs:
        print(f"{sum(bool(outcome.policy.violations) for outcome in outcomes.values())} have a violation")
    print(f"{len(untested)} have an untested rule, such as {untested[:8]}")
    print(f"failed: {'; '.join(reasons)}" if reasons else "passed")
    return 1 if reasons else 0


if __name__ == "__main__":
    sys.exit(main())
