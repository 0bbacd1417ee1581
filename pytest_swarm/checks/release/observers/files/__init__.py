"""Finds the files that containers write outside their volumes."""
