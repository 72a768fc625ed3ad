"""A test upstream that records raw requests and sends scripted responses."""

import collections
import fcntl
import socket
import struct
import termios
import threading

from .http import Head, ProtocolError, SocketReader, as_bytes, close_quietly, reset, response_bytes
from .ports import listen
from .waiting import DEFAULT_TIMEOUT

CLOSE = object()  # A step that closes the connection normally.
RESET = object()  # A step that resets the connection.


class Gate(threading.Event):
    """A step that blocks the response until the test calls `set()`."""


class Request(Head):
    """A received request. It counts as executed once its head arrives. `complete` is set after the body is read."""

    def __init__(self, raw):
        super().__init__(raw)
        self.method, self.target, self.version = self.start_line.decode("latin-1").split(" ")
        self.key = ",".join(self.all("Idempotency-Key")) or None
        self.body = None
        self.trailers = []
        self.complete = threading.Event()


class RecordingUpstream:
    """Responds to each request by running a sequence of steps. A step is bytes to send, a Gate to wait for,
    a function that maps the request to bytes, CLOSE or RESET. With HTTP/2, the last two affect only the stream."""

    def __init__(self, *steps, port=0, protocol="http1", host="127.0.0.1"):
        self.protocol = protocol
        self.refusing = set()  # While this set is not empty, an HTTP/2 upstream refuses new streams.
        self._listener = listen(port, host=host)
        self.port = self._listener.getsockname()[1]
        self.requests = []
        self.received_data = False  # Also set by an incomplete or malformed head.
        self.before_body = None  # An optional Gate to wait for before reading a request body.
        self._default = steps or (response_bytes(201, b'{"id":"pay_1"}', [("Content-Type", "application/json")]),)
        self._queued = collections.deque()
        self._changed = threading.Condition()
        self._connections = set()
        self._responses_sent = 0
        self._stopping = threading.Event()
        threading.Thread(target=self._accept, daemon=True).start()

    # --- Response scripts

    def respond_with(self, *steps):
        """Sets the default steps for all subsequent requests."""
        self._default = steps

    def respond_once(self, *steps):
        """Queues steps for a single request. Queued responses are used in order, before the default steps."""
        self._queued.append(steps)

    def clear_queued_responses(self):
        """Discards the unused responses that respond_once() queued."""
        self._queued.clear()

    # --- Recorded requests

    def hits(self, key=None):
        """Returns the number of requests received, optionally only those whose raw Idempotency-Key is `key`."""
        with self._changed:
            return sum(1 for request in self.requests if key is None or request.key == key)

    def wait_for(self, count):
        """Waits for request number `count` (starting at 1), including its body, and returns it."""
        with self._changed:
            if not self._changed.wait_for(lambda: len(self.requests) >= count, DEFAULT_TIMEOUT):
                raise AssertionError(f"upstream received {len(self.requests)} requests, expected {count}")
            request = self.requests[count - 1]
        if not request.complete.wait(DEFAULT_TIMEOUT):
            raise AssertionError("the request's body did not arrive at the upstream")
        return request

    def wait_for_head(self, count):
        """Like wait_for(), but does not wait for the body."""
        with self._changed:
            if not self._changed.wait_for(lambda: len(self.requests) >= count, DEFAULT_TIMEOUT):
                raise AssertionError(f"upstream received {len(self.requests)} requests, expected {count}")
            return self.requests[count - 1]

    def delivered(self, count):
        """Returns whether at least `count` responses have been sent and fully acknowledged at the TCP level."""
        unsent = struct.Struct("i")
        with self._changed:
            queues = [fcntl.ioctl(connection, termios.TIOCOUTQ, unsent.pack(0)) for connection in self._connections]
            return self._responses_sent >= count and not any(unsent.unpack(queue)[0] for queue in queues)

    # --- Lifecycle

    def stop(self):
        self._stopping.set()
        close_quietly(self._listener)
        with self._changed:
            connections = list(self._connections)
        for connection in connections:
            close_quietly(connection)

    def _accept(self):
        while not self._stopping.is_set():
            try:
                connection, _ = self._listener.accept()
            except OSError:
                return
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            with self._changed:
                self._connections.add(connection)
            threading.Thread(target=self._serve, args=(connection,), daemon=True).start()

    def _serve(self, connection):
        try:
            if self.protocol == "http2":
                from .http2 import Session

                Session(connection, self._serve_requests, lambda: self.refusing).run()
            else:
                self._serve_requests(connection)
        finally:
            with self._changed:
                self._connections.discard(connection)
            close_quietly(connection)

    def _serve_requests(self, connection):
        try:
            reader = SocketReader(connection)
            while (request := self._read(reader)) is not None:
                steps = self._queued.popleft() if self._queued else self._default
                # The steps are chosen first because a test may change them as soon as wait_for() returns.
                request.complete.set()
                if not self._perform(connection, request, steps):
                    return
        except (OSError, ProtocolError, ValueError):
            pass  # The proxy disconnected. The test can still inspect the recorded requests.

    def _read(self, reader):
        if not reader.data and not reader.fill():
            return None
        self.received_data = True
        request = Request(reader.read_until(b"\r\n\r\n"))
        with self._changed:
            self.requests.append(request)
            self._changed.notify_all()
        if self.before_body is not None:
            self._wait_for_gate(self.before_body)
        if request.all("Transfer-Encoding"):
            request.body, request.trailers = reader.read_chunked()
        else:
            request.body = reader.read_exactly(int(request.get("Content-Length") or 0))
        return request

    def _perform(self, connection, request, steps):
        """Runs the steps of one response. Returns False if the connection must be closed."""
        for step in steps:
            if step is CLOSE:
                return False
            if step is RESET:
                reset(connection)
                return False
            if isinstance(step, threading.Event):
                self._wait_for_gate(step)
            else:
                connection.sendall(as_bytes(step(request)) if callable(step) else step)
        with self._changed:
            self._responses_sent += 1
        return True

    def _wait_for_gate(self, gate):
        while not gate.wait(0.05):
            if self._stopping.is_set():
                raise ProtocolError("upstream stopped")


class BlackholeListener:
    """A listener with a full accept queue, so that connection attempts hang."""

    def __init__(self):
        self._listener = listen(backlog=0)
        self.port = self._listener.getsockname()[1]
        self._fillers = []
        while True:
            filler = socket.socket()
            self._fillers.append(filler)
            filler.settimeout(0.3)
            try:
                filler.connect(("127.0.0.1", self.port))
            except TimeoutError:
                break

    def pending_connects(self):
        """Returns the number of sockets in SYN-SENT state to this port, excluding those used to fill the queue."""
        remote = "0100007F:%04X" % self.port
        with open("/proc/net/tcp", encoding="ascii") as table:
            rows = [line.split() for line in table]
        waiting = [row for row in rows[1:] if row[2] == remote and row[3] == "02"]
        filler_count = sum(1
                           for filler in self._fillers
                           if f"{filler.getsockname()[1]:04X}" in {row[1][-4:] for row in waiting})
        return len(waiting) - filler_count

    def stop(self):
        for sock in [*self._fillers, self._listener]:
            sock.close()
