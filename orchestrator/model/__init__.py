"""Swarm mode's objects as immutable data, and the task state machine. Pure; imports no other layer."""
