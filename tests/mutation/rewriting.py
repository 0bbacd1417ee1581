"""Rewrites a module, without changing its behaviour, so that mutmut mutates its decisions and not its messages.

mutmut skips decorated functions and all code outside functions, such as the ledger's properties and the budget's table.
"""

from __future__ import annotations

import ast
import re

_SEVERAL_WORDS = re.compile(r"\w\W* \W*\w")
_KNOWN_TO_MUTMUT = ("classmethod", "staticmethod")


def rewrite(source: str) -> str:
    module = ast.parse(source)
    module.body = [new for statement in module.body for new in _with_named_lambdas(statement)]
    module = _Decorators().visit(module)
    module = _Messages().visit(module)
    return ast.unparse(ast.fix_missing_locations(module))


def _with_named_lambdas(statement: ast.stmt) -> list[ast.stmt]:
    if not isinstance(statement, ast.Assign | ast.AnnAssign):
        return [statement]
    lambdas = _Lambdas()
    assignment = lambdas.visit(statement)
    return [*lambdas.functions, assignment]


class _Lambdas(ast.NodeTransformer):
    """Replaces each lambda with the name of a new function."""

    def __init__(self) -> None:
        self.functions: list[ast.stmt] = []

    def visit_Lambda(self, node: ast.Lambda) -> ast.expr:
        name = f"_lambda_{node.lineno}_{node.col_offset}"
        self.functions += ast.parse(f"def {name}({ast.unparse(node.args)}): return {ast.unparse(node.body)}").body
        return ast.Name(name)


class _Decorators(ast.NodeTransformer):
    """Applies each decorator in an assignment after the function."""

    def visit_FunctionDef(self, node: ast.FunctionDef) -> list[ast.stmt]:
        decorators = [ast.unparse(decorator) for decorator in reversed(node.decorator_list)]
        if all(decorator in _KNOWN_TO_MUTMUT for decorator in decorators):
            return [node]
        node.decorator_list = []
        assignments = "\n".join(f"{node.name} = {decorator}({node.name})" for decorator in decorators)
        return [node, *ast.parse(assignments).body]


class _Messages(ast.NodeTransformer):
    """Turns each string of several words into an f-string, whose text mutmut leaves alone."""

    def visit_Constant(self, node: ast.Constant) -> ast.expr:
        is_message = isinstance(node.value, str) and _SEVERAL_WORDS.search(node.value)
        return ast.JoinedStr([node]) if is_message else node

    def visit_JoinedStr(self, node: ast.JoinedStr) -> ast.expr:
        return node

    def visit_Expr(self, node: ast.Expr) -> ast.AST:
        is_docstring = isinstance(node.value, ast.Constant)
        return node if is_docstring else self.generic_visit(node)
