from pathlib import Path

from tests.benchmarks.pull_requests.runner import new_folder


def test_runs_in_the_same_second_get_their_own_folders(tmp_path: Path) -> None:
    assert len({new_folder(tmp_path / "report") for _ in range(3)}) == 3
