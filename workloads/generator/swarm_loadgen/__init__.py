"""The load generator: sends requests with Locust and records each one.

It runs in a separate process or container, and imports nothing from `pytest_swarm`. The plugin imports only its pure
modules: the configuration, the records and the masking rules.
"""
