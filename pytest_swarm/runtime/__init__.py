"""Errors, messages, waiting, signals and progress output, for use by every other part."""
