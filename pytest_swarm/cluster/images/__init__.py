"""Builds the node image, and delivers service images to the nodes."""
