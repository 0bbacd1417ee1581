"""Sends the generated requests: an application's own links, OpenAPI reads and forms.

`generated.py` has the probe, and `generated_rows.py` decides what each response shows.
"""
