"""The relay: a container through which the plugin reaches the engine's machine, using only the Engine API.

The plugin shares no file and no network with the engine. `multiplexer.py` carries numbered connections over the relay's
standard streams, and `program.py` is the other end. `listeners.py` serves each node's API socket in the cluster's local
folder. `mirror.py` copies a load's input to a volume, and its records back.
"""
