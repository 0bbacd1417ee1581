"""Sends the generated requests: an application's own links, OpenAPI reads and forms. They go only to twins.

`twins.py` starts those, `generated_rows.py` decides what each response shows, and `differences.py` compares the bodies.
"""
