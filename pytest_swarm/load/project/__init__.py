"""Provides what a Locust file uses on this machine: modules, data, installed packages and environment variables."""
