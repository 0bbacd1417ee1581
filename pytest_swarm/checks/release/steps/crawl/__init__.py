"""Crawls a twin of each state, with a twin of the old version as the control."""
