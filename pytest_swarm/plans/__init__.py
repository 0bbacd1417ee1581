"""Plans of disturbed updates, as data that a simulated or a real cluster can run.

Start with `plan.py`. `generator.py` draws a plan from a seed, and `shrinking.py` reduces one that fails.
`scripts.py` turns its steps into calls of the public API.
"""
