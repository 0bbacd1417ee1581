"""The files that Locust loads with `-f`."""
