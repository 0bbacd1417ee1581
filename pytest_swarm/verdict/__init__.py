"""Groups what a run found by root cause, and states the result. Pure."""
