"""Turns the records of a run into a result: classes, changes, causes and budgets. All of it is pure."""
