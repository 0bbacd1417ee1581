"""Nodes probe one another, so that all detect a node failure within a second."""
