"""The control for lost rows: the old version is released over itself, in a twin."""
