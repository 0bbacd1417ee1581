"""Raft consensus, built on PySyncObj. No other package imports PySyncObj."""

import socket

# Importing PySyncObj replaces `socket.inet_ntop` with a Windows fallback, on every platform.
_original_inet_ntop = socket.inet_ntop
import pysyncobj  # noqa: E402, F401

socket.inet_ntop = _original_inet_ntop
