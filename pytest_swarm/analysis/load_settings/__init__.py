"""The settings of a load, and their parsers. Pure."""
