"""A plain HTTP client for one version of a stack, which the sweeps and the skew check share."""
