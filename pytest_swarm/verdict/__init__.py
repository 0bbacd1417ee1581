"""Groups what a run found by root cause, and states the result. Pure.

Explainers (`explainer.py`) yield symptoms as drafts. `drafts.py` merges the drafts with one cause, and `problems.py`
turns them into problems. `conclusion.py` collects the facts, warnings and notes. The terminal, pytest and all reports
show only these two models. Without -v, pytest omits the lines that an explainer lists as `Routine`.
"""
