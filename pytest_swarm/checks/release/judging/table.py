"""The one table of a release, to which every probe and observer appends. Nothing is ever removed from it. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from pytest_swarm.analysis.audits.release.observations import Aspect, Cell, Example, Row, Subject, Weight
from pytest_swarm.analysis.audits.release.states import State
from pytest_swarm.checks.release.judging.judge import judge


class ObservationTable:
    def __init__(self, rows: Iterable[Row] = ()) -> None:
        self._rows = list(rows)
        self._judged: tuple[int, list[Cell]] = 0, []
        """The cells of so many rows. Another thread may append meanwhile."""

    def __len__(self) -> int:
        return len(self._rows)

    @property
    def rows(self) -> Sequence[Row]:
        return self._rows

    def append(self, *rows: Row) -> None:
        self.extend(rows)

    def extend(self, rows: Iterable[Row]) -> None:
        self._rows.extend(rows)

    def withdraw(self, state: State, since: int, reason: str) -> None:
        """Record that the rows from the index `since` on do not count, apart from those of the release's steps."""
        count = len(self) - since
        self.append(Row(state, Subject(Aspect.STATE), count, example=Example(reason), weight=Weight.WITHDRAWAL))

    def cells(self, state: State | None = None) -> list[Cell]:
        """Return the judgments so far, of one state or of all."""
        count, cells = self._judged
        if count != len(self._rows):
            rows = self._rows.copy()
            cells = judge(rows)
            self._judged = len(rows), cells
        return [cell for cell in cells if state in (None, cell.state)]
