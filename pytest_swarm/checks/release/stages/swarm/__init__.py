"""Builds the states of a release in a swarm, with private copies beside the stack's own tasks.

`stage.py` is the only entry: it turns a description from `blueprint.py` into a running site. It takes the servers from
`pytest_swarm/stack/copies.py`, the workers from `worker_copies.py`, and data of their own from `private_stack.py`.
`backend.py` offers the stage to the check for version skew.
"""
