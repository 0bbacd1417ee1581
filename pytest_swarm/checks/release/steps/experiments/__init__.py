"""The experiments: change one thing, and run a failing Locust task again.

`judging/experiment_decisions.py` chooses each experiment, and draws the conclusion from their results.
`investigator.py` runs them on private stacks, in which some of the parts that keep state are fresh. `step.py` describes
those stacks, and connects the experiments to the sweeps. `in_twins.py` repeats a failed start or a generated request.
"""
