"""Names the cause of lost or slow requests, and its fix. Pure."""
