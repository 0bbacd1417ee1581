"""The catalogue of version skew, its two detectors and the manual's table agree."""

from __future__ import annotations

import re
from typing import get_args

from pytest_swarm.analysis.audits.release.skew import CAUSES_BY_CODE, CauseCode
from pytest_swarm.analysis.causes.advice import VERSION_SKEW_CAUSES, Cause
from pytest_swarm.analysis.causes.skew_causes import SkewCause
from tests.manual.documents import CHECKOUT, first_column


def test_each_fault_has_a_detector() -> None:
    diagnosed = [each for causes in CAUSES_BY_CODE.values() for each in causes]

    assert set(CAUSES_BY_CODE) == set(get_args(CauseCode))
    assert len(diagnosed) == len(set(diagnosed))
    assert {*diagnosed, *(each.skew for each in VERSION_SKEW_CAUSES)} == set(SkewCause)


def test_the_table_has_the_codes_of_one_fault_in_one_row() -> None:
    page = (CHECKOUT / "docs/commands/version-skew.md").read_text("utf-8")
    _, _, *rows = page[page.index("| code | code of lost requests |") :].partition("\n\n")[0].splitlines()
    cells = [[re.findall(r"`(.+?)`", cell) for cell in row.split("|")[1:3]] for row in rows]
    code_of = {each: code for code, causes in CAUSES_BY_CODE.items() for each in causes}

    assert sorted(code for codes, _ in cells for code in codes) == sorted(CAUSES_BY_CODE)
    assert sorted((loss, "".join(codes)) for codes, losses in cells for loss in losses) == sorted(
        (each.code, code_of.get(each.skew, "")) for each in Cause if each.skew
    )


def test_the_other_causes_of_losses_have_their_own_table() -> None:
    listed = first_column(CHECKOUT / "docs/reference/causes.md", "cause")

    assert set(listed) == {each.code for each in Cause if not each.skew}
