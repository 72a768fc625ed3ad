"""An upstream with a fixed response time and unlimited concurrency. The proxy's pool size limits its throughput."""

import asyncio
import threading

from harness.http import response_bytes

RESPONSE = response_bytes(201, b"x" * 1024, [("Content-Type", "text/plain")], "Created")


class SlowUpstream:
    def __init__(self, seconds):
        self._seconds = seconds
        self._loop = asyncio.new_event_loop()
        self._server = self._loop.run_until_complete(asyncio.start_server(self._serve, "127.0.0.1", 0, backlog=512))
        self.port = self._server.sockets[0].getsockname()[1]
        self._thread = threading.Thread(target=self._loop.run_forever, daemon=True)
        self._thread.start()

    async def _serve(self, reader, writer):
        try:
            while head := await reader.readuntil(b"\r\n\r\n"):
                length = next((line[15:] for line in head.lower().split(b"\r\n")
                               if line.startswith(b"content-length:")), b"0")
                await reader.readexactly(int(length))
                await asyncio.sleep(self._seconds)
                writer.write(RESPONSE)
        except (asyncio.IncompleteReadError, OSError):
            writer.close()

    def stop(self):
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
