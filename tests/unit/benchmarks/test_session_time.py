"""The steps of two commits are compared by their names."""

from tests.benchmarks.session_time import CPU, WHOLE, comparison, steps_in


def test_steps_add_up_with_and_without_the_name_of_their_test() -> None:
    output = (
        "9.00s call     test_a.py::test_update\n"
        "2.00s swarm    load1: warm-up\n"
        "1.50s swarm    test_a.py::test_update[stop-first]: warm-up\n"
        "0.50s swarm    test_a.py::test_update: load2: warm-up\n"
        "0.25s swarm    test_a.py::test_update: images: loading\n"
    )

    assert steps_in(output) == {"warm-up": 4.0, "images: loading": 0.25}


def test_the_table_has_the_ratio_of_the_medians() -> None:
    earlier = [{"boot": 4.0, WHOLE: seconds, CPU: 8.0} for seconds in (9.0, 10.0, 50.0)]
    current = [{"new step": 1.0, WHOLE: 7.0, CPU: 8.0}]

    lines = comparison("abc", earlier, current).splitlines()[2:]

    assert [[cell.strip() for cell in line.strip("|").split("|")] for line in lines] == [
        ["boot", "4.0", "-", "-"],
        ["new step", "-", "1.0", "-"],
        [WHOLE, "10.0", "7.0", "0.70"],
        [CPU, "8.0", "8.0", "1.00"],
    ]
