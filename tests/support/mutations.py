"""Removes the conditions of a module one at a time, to show that its tests need each of them."""

from __future__ import annotations

import ast
import inspect
from collections.abc import Iterator
from types import ModuleType


def mutants(*modules: ModuleType) -> Iterator[tuple[str, ModuleType]]:
    """Yield a description, and a copy of the modules in which one condition is weakened or constant.

    The copy joins them into one, so that a change reaches its callers. Each module must follow those that it imports.
    """
    module, *others = modules
    tree = ast.parse(inspect.getsource(module))
    joined = {"__future__", *(part.__name__ for part in modules)}
    for other in others:
        statements = ast.parse(inspect.getsource(other)).body
        tree.body += [node for node in statements if not (isinstance(node, ast.ImportFrom) and node.module in joined)]
    for function in [node for node in ast.walk(tree) if isinstance(node, ast.FunctionDef)]:
        for condition, replacement in [pair for node in ast.walk(function) for pair in _replacements(node)]:
            description = f"{function.name}: {ast.unparse(condition)} -> {ast.unparse(replacement)}"
            _Replace(condition, replacement).visit(function)
            mutant = ModuleType(module.__name__)
            exec(compile(tree, module.__file__, "exec"), vars(mutant))
            _Replace(replacement, condition).visit(function)
            yield description, mutant


def _replacements(node: ast.AST) -> Iterator[tuple[ast.expr, ast.expr]]:
    pairs = []
    if isinstance(node, ast.BoolOp):
        pairs = [(operand, ast.Constant(isinstance(node.op, ast.And))) for operand in node.values]
    elif isinstance(node, ast.If | ast.IfExp):
        pairs = [(node.test, ast.Constant(value)) for value in (True, False)]
    elif isinstance(node, ast.comprehension):
        pairs = [(test, ast.Constant(True)) for test in node.ifs]
    elif isinstance(node, ast.Compare) and len(node.ops) == 2:
        lower = ast.Compare(node.left, node.ops[:1], node.comparators[:1])
        upper = ast.Compare(node.comparators[0], node.ops[1:], node.comparators[1:])
        pairs = [(node, lower), (node, upper)]
    return ((condition, ast.copy_location(replacement, condition)) for condition, replacement in pairs)


class _Replace(ast.NodeTransformer):
    def __init__(self, old: ast.AST, new: ast.AST) -> None:
        self._old = old
        self._new = new

    def visit(self, node: ast.AST) -> ast.AST:
        return self._new if node is self._old else self.generic_visit(node)
