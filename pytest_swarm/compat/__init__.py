"""Keeps the import paths of commit bcf1e54 working. No other part of the plugin depends on this package."""
