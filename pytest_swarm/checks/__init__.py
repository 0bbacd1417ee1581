"""The optional checks of a measurement, one package each. Start with `registry.py`."""
