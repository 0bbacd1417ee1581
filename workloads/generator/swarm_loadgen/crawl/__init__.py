"""Generates the requests that an application offers: its links, its OpenAPI reads and its forms.

`crawler.py` sends them for the sweeps, through `client.py`. `offers.py` chooses among what `pages.py` and `openapi.py`
find. The rules in `words.py`, `danger.py`, `addresses.py` and `values.py` also guide the explorer of `skew`.
"""
