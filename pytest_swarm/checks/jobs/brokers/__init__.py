"""Observes the queues of a stack's brokers, and finds those that only grow."""
