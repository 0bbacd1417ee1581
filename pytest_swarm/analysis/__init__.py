"""Turns the records of a run into a result: request classes, changes, causes and budgets. Pure.

The load generator numbers each request, and writes a record of it. `responses/classification.py` gives each record its
final class, and `balance` in `ledger.py` joins the records with the service's log. `guards.py` finds what makes a run
invalid, and `reachability.py` what leaves it unproven. `moments.py` defines second 0 of all reports.
"""
