import asyncio

DELAYS = {"/": 0.02, "/instant": 0, "/slow": 4, "/health": 0}


async def app(scope, receive, send):
    if scope["type"] != "http":
        return
    status = 200 if scope["path"] in DELAYS else 404
    await asyncio.sleep(DELAYS.get(scope["path"], 0))
    await send({"type": "http.response.start", "status": status, "headers": [(b"content-length", b"3")]})
    await send({"type": "http.response.body", "body": b"ok\n"})
