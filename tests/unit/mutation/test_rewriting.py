"""The copy that mutmut mutates behaves as the original, and has its decisions in plain functions."""

import ast

from tests.mutation.rewriting import rewrite

SOURCE = """
LIMITS = {"lost": lambda count: count > 0}


class Run:
    @property
    def verdict(self):
        return "a request was lost" if LIMITS["lost"](1) else "passed"
"""


def test_a_property_and_a_lambda_become_plain_functions_that_still_work() -> None:
    rewritten = rewrite(SOURCE)
    names = {}
    exec(rewritten, names)

    functions = [node for node in ast.walk(ast.parse(rewritten)) if isinstance(node, ast.FunctionDef)]
    assert [function.decorator_list for function in functions] == [[], []]
    assert names["Run"]().verdict == "a request was lost"


def test_only_a_string_of_several_words_is_hidden_from_mutmut() -> None:
    hidden = [node for node in ast.walk(ast.parse(rewrite(SOURCE))) if isinstance(node, ast.JoinedStr)]

    assert [node.values[0].value for node in hidden] == ["a request was lost"]
