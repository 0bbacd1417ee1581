"""The budgets of a search, and that of a line which a verdict has printed."""

import ast
import shlex

from pytest_swarm.analysis.budget import ANY, Budget

SEARCH_FOR_HARM = Budget().with_defaults({"unexpected_losses": 0, "policy_violations": ANY})
STRICT_SEARCH = SEARCH_FOR_HARM.with_defaults({"policy_violations": 0})


def pasted(line: str) -> dict[str, object]:
    """Return the keyword arguments of a marker."""
    call = ast.parse(line.removeprefix("@"), mode="eval").body
    return {keyword.arg: ast.literal_eval(keyword.value) for keyword in call.keywords}


def budget_in(line: str) -> str:
    """Return the limits of a marker or an option, as `Budget.parse` reads them."""
    return Budget.of(pasted(line)).as_option() if line.startswith("@") else shlex.split(line)[1]
