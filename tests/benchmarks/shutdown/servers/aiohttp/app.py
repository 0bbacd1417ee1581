import asyncio

from aiohttp import web

DELAYS = {"/": 0.02, "/instant": 0, "/slow": 4, "/health": 0}


async def respond(request):
    await asyncio.sleep(DELAYS[request.path])
    return web.Response(text="ok\n")


app = web.Application()
app.add_routes(web.get(path, respond) for path in DELAYS)
web.run_app(app, host="0.0.0.0", port=8080, reuse_port=True)
