"""The audits of a release: its services, its schema and its version skew. Pure."""
