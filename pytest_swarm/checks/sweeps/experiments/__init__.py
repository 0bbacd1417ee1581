"""The experiments: change one thing, and run a failing Locust task again.

`decisions.py` chooses each experiment, and draws the conclusion from their results. `investigator.py` runs them on the
private stacks of `private_stack.py`, in which some of the parts that `parts.py` has found are fresh.
"""
