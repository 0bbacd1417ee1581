"""Checks a release for version skew: plans the combinations of versions, runs tests or a replay in each, and judges."""
