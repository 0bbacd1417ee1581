"""Runs every task of a Locust file in every state of a release."""
