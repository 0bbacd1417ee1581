"""Keeps the import paths of earlier versions working. No other part depends on it."""
