"""Derives what each node receives besides its tasks: DNS names, networks and required files. Pure."""
