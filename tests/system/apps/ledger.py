"""A payment handler for gunicorn (`wsgi`) and uvicorn (`asgi`). It appends the key of each POST to the file $LEDGER and
responds after X-Delay milliseconds."""

import asyncio
import os
import time


def record(method, key):
    if method == "POST":
        with open(os.environ["LEDGER"], "a", encoding="ascii") as ledger:
            ledger.write(key + "\n")


def wsgi(environ, start_response):
    environ["wsgi.input"].read()
    record(environ["REQUEST_METHOD"], environ.get("HTTP_IDEMPOTENCY_KEY"))
    time.sleep(int(environ.get("HTTP_X_DELAY", 0)) / 1000)
    start_response("201 Created", [("Content-Length", "0")])
    return []


async def asgi(scope, receive, send):
    await receive()
    headers = dict(scope["headers"])
    record(scope["method"], headers.get(b"idempotency-key", b"").decode())
    await asyncio.sleep(int(headers.get(b"x-delay", 0)) / 1000)
    await send({"type": "http.response.start", "status": 201, "headers": [(b"content-length", b"0")]})
    await send({"type": "http.response.body"})


async def asgi_refusing_uploads(scope, receive, send):
    """Like asgi(), but responds to /pay/upload with 401 without reading the body."""
    if scope.get("path") == "/pay/upload":
        await send({"type": "http.response.start", "status": 401, "headers": [(b"content-length", b"0")]})
        await send({"type": "http.response.body"})
    elif scope["type"] == "http":
        await asgi(scope, receive, send)
