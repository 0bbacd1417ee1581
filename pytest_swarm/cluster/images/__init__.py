"""Builds the node image, and delivers service images to the nodes.

Nodes share unpacked layers. Images that are known before the boot come from a volume (`unpacked.py`). A stack's images
go to the first node in the background, and the other nodes link to its layers (`live_links.py`).
"""
