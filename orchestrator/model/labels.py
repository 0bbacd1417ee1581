"""The labels of cluster objects."""

Labels = tuple[tuple[str, str], ...]
"""Sorted (key, value) pairs: hashable, and iterated in the same order in every process."""
