"""Finds version skew: what the old and the new version of a release break in each other while they share data.

The check runs the team's tests, or replays recorded requests, against each combination of the two versions, and
compares the results with a control run on the old version alone. Start reading at `SkewRun` in `core/steps.py`.
`ARCHITECTURE.md` describes the steps and the subpackages.
"""
