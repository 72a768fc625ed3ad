"""An upstream whose response identifies the request that it received. It is also the authorization service."""

import hashlib
import re
import socketserver
import threading

# These headers are random, or depend on how much of the body had arrived when the proxy forwarded the head.
VARYING_FIELDS = re.compile(rb"\n(traceparent|Via|Content-Length|Transfer-Encoding): .*")


def read_head(reader):
    """Returns the head of an HTTP/1.1 message without its empty line, or None if the connection ends."""
    lines = []
    while (line := reader.readline()) != b"\r\n":
        if not line:
            return None
        lines.append(line)
    return b"".join(lines)


def read_body(reader, head):
    if field(head, b"Transfer-Encoding") != b"chunked":
        return reader.read(int(field(head, b"Content-Length") or 0))
    body = b""
    while size := int(reader.readline() or b"0", 16):
        body += reader.read(size + 2)[:-2]
    reader.readline()
    return body


def field(head, name):
    """Returns the first value of the header with exactly this spelling, or b""."""
    return head.partition(b"\n" + name + b": ")[2].partition(b"\r")[0]


class Handler(socketserver.StreamRequestHandler):
    def handle(self):
        while head := read_head(self.rfile):
            digest = hashlib.sha256(VARYING_FIELDS.sub(b"", head) + read_body(self.rfile, head)).hexdigest()
            body = b"%s %s operation=%s digest=%s" % (self.server.url.encode(), head.partition(b"\r")[0],
                                                      field(head, b"Idempotency-Operation"), digest.encode())
            status = {b"fail": 500, b"refuse": 409}.get(field(head, b"X-Request-Id"), 200)
            self.wfile.write(b"HTTP/1.1 %d Done\r\nIdempotency-Receipt: committed\r\nX-User: user-%d\r\n"
                             b"Set-Cookie: session=0123456789abcdef\r\nContent-Length: %d\r\n\r\n%s"
                             % (status, len(field(head, b"authorization")) % 3, len(body),
                                b"" if head.startswith(b"HEAD ") else body))


class EchoUpstream(socketserver.ThreadingTCPServer):
    """Accepts every path and header, and reads the whole request first, so that no result depends on timing."""

    daemon_threads = True

    def __init__(self):
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_address[1]}"
        threading.Thread(target=self.serve_forever, args=(0.1,), daemon=True).start()

    def stop(self):
        self.shutdown()
        self.server_close()
