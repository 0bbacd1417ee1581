"""The relay: a container through which the plugin reaches the engine's machine, using only the Engine API."""
