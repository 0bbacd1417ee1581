"""Decides which states a release passes, and in which order the probes and observers run in them."""
