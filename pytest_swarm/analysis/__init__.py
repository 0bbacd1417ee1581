"""Turns the records of a run into a result: request classes, changes, causes and budgets. Pure."""
