"""A result page names each machine once, whatever the remarks of its runs."""

from tests.benchmarks.releases.machines import describe_machines


def test_remarks_on_one_machine_are_counted() -> None:
    runs = ["Linux 7, 2 processors", *["Linux 7, 2 processors shared with other work"] * 2]

    assert describe_machines(runs) == "Linux 7, 2 CPUs.\nCPU use in 2 of 3 runs: shared with other work."


def test_different_machines_are_all_named() -> None:
    assert describe_machines(["Linux 6, 2 processors", "Linux 7"]) == "Linux 6, 2 CPUs and on Linux 7."
