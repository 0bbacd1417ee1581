"""Sends the generated requests: an application's own links, OpenAPI reads and forms."""
