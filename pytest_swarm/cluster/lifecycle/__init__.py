"""Boots, finds, reuses and removes local clusters."""
