"""The part of the shutdown check that runs on a node. It uses only the standard library."""
