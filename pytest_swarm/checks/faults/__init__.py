"""Tells what injected faults may cost from what they may not.

`expected_losses.py` decides which lost requests a fault explains. After a test, `recovery.py` waits until the swarm is
as wanted again: `node_views.py` reads each node, and `discrepancies.py` compares that with the managers' tasks.
"""
