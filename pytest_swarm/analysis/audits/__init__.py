"""Evidence about a release beyond its requests: services, the schema, writes and version skew. Pure."""
