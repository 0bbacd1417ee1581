"""A key-value store: `get NAME`, `set NAME TEXT`, and `add NAME WORD`, which appends a word unless it is present."""

import os
import signal
import socket

texts = {}
signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
listener = socket.create_server(("", 7000), backlog=500)
while True:
    connection, _ = listener.accept()
    with connection:
        connection.settimeout(5)
        try:
            verb, name, *text = connection.makefile().readline().rstrip("\n").split(" ", 2)
            if verb == "set":
                texts[name] = text[0]
            elif verb == "add" and text[0] not in texts.get(name, "").split():
                texts[name] = f"{texts.get(name, '')} {text[0]}".strip()
            connection.sendall(f"{texts.get(name, '') if verb == 'get' else ''}\n".encode())
        except (OSError, ValueError):
            pass
