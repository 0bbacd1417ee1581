"""The shutdown check: stops a task while requests are in flight, and explains what the task abandoned."""
