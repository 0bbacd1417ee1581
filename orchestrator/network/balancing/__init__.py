"""Load balancing: selects the task for each new connection to a service, and tracks open connections."""
