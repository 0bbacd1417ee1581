"""The sample services and the load generator. They import nothing from the plugin or the orchestrator."""
