"""The checks that follow the load, each with private copies of the services."""
