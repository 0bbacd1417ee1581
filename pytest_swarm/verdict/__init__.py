"""Groups what a run found by root cause, and states the result. Pure.

Explainers (`explainer.py`) yield harms, and claims about their causes (`claims.py`). `judge.py` gives each harm to one
claim, and `problems.py` turns its result into problems. `conclusion.py` collects the facts, warnings and notes.
The terminal, pytest and all reports
show only these two models. Without -v, pytest omits the lines that an explainer lists as `Routine`.
"""
