"""An upstream for overload.py. It appends the key of each execution to the file $LEDGER.

The handler blocks the event loop for 50 ms, so uvicorn executes 20 requests/s and sends its own 503 late, as it does on
a busy host."""

import os
import time


async def asgi(scope, receive, send):
    await receive()
    with open(os.environ["LEDGER"], "ab") as ledger:
        ledger.write(dict(scope["headers"])[b"idempotency-key"] + b"\n")
    time.sleep(0.05)
    await send({"type": "http.response.start", "status": 201, "headers": [(b"content-length", b"0")]})
    await send({"type": "http.response.body"})
