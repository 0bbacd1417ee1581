"""The administrative subcommands of `swarmd` for self-managed machines, and its metrics."""
