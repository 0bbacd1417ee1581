"""Decides which observations are failures, and what causes them, for both schedules."""
