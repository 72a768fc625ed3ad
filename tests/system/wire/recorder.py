"""An upstream that records each raw request with its connection number and sends scripted responses."""

import collections
import socket
import threading

from tests.harness.http import ProtocolError, SocketReader, close_quietly, reset
from tests.harness.ports import listen
from tests.system.wire.case import CLOSE, EARLY, READ_BODY, RESET, Split, Trickle
from tests.system.wire.sockets import send_bytewise, send_split

OK = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok"


class Exchange:
    """A received request. `complete` is set once the entire body has been read."""

    def __init__(self, connection, raw):
        self.connection = connection
        self.raw = raw
        self.start_line, *self.lines = raw[:-4].split(b"\r\n")
        self.body = b""
        self.trailers = []
        self.complete = False

    def values(self, name):
        lower_name = name.lower().encode()
        split = (line.partition(b":") for line in self.lines)
        return [value.strip(b" \t") for field, _, value in split if field.lower() == lower_name]


class Recorder:
    """Serves one case at a time. Call begin() before the case, and wait_idle() and finish() after it."""

    def __init__(self, timeout, port=0):
        self._timeout = timeout
        self._listener = listen(port)
        self.port = self._listener.getsockname()[1]
        self._changed = threading.Condition()
        self._responses = collections.deque()
        self._open = {}      # connection number -> socket
        self._busy = set()   # Numbers of the connections with a request or response in progress.
        self._accepted = 0
        self._barrier = None
        self.exchanges = []
        self.received_data = False
        threading.Thread(target=self._accept, daemon=True).start()

    def begin(self, responses):
        with self._changed:
            self._responses = collections.deque(responses)
            self.exchanges = []
            self.received_data = False

    def wait_idle(self):
        """Waits until no request or response is in progress. Returns False on timeout."""
        with self._changed:
            return self._changed.wait_for(lambda: not self._busy, self._timeout)

    def finish(self):
        """Reads all pending data and closes all connections. Returns False on timeout."""
        # Open a marker connection. Connections are accepted in order, so all earlier ones are registered before it.
        with socket.socket() as marker:
            marker.bind(("127.0.0.1", 0))
            self._barrier = marker.getsockname()
            marker.connect(("127.0.0.1", self.port))
            with self._changed:
                if not self._changed.wait_for(lambda: self._barrier is None, self._timeout):
                    return False
                for connection in self._open.values():
                    try:
                        connection.shutdown(socket.SHUT_RD)  # Buffered data remains readable.
                    except OSError:
                        pass
                return self._changed.wait_for(lambda: not self._open, self._timeout)

    def stop(self):
        close_quietly(self._listener)

    def _accept(self):
        while True:
            try:
                connection, peer = self._listener.accept()
            except OSError:
                return
            connection.settimeout(self._timeout)
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            with self._changed:
                if peer == self._barrier:
                    connection.close()
                    self._barrier = None
                    self._changed.notify_all()
                    continue
                self._accepted += 1
                number = self._accepted
                self._open[number] = connection
            threading.Thread(target=self._serve, args=(number, connection), daemon=True).start()

    def _serve(self, number, connection):
        reader = SocketReader(connection)
        try:
            while self._exchange(number, connection, reader):
                pass
        except (OSError, ProtocolError, ValueError):
            pass  # The proxy disconnected. The requests received so far remain recorded.
        finally:
            close_quietly(connection)
            with self._changed:
                self._busy.discard(number)
                self._open.pop(number, None)
                self._changed.notify_all()

    def _exchange(self, number, connection, reader):
        """Serves one request. Returns False if the connection must be closed."""
        if not reader.data:
            connection.settimeout(None)
            if not reader.fill():
                return False
            connection.settimeout(self._timeout)
        with self._changed:
            self._busy.add(number)
            self.received_data = True
        raw = reader.read_until(b"\r\n\r\n")
        exchange = Exchange(number, raw)
        with self._changed:
            self.exchanges.append(exchange)
            response = self._responses.popleft() if self._responses else OK
        steps = response if isinstance(response, tuple) else (response,)
        if not steps or steps[0] != EARLY:
            self._read_body(connection, reader, exchange)
        keep_open = self._perform(connection, reader, exchange, steps)
        if keep_open and not reader.data:  # A closing connection stays busy until _serve() has closed it.
            with self._changed:
                self._busy.discard(number)
                self._changed.notify_all()
        return keep_open

    def _read_body(self, connection, reader, exchange):
        if b"100-continue" in b"".join(exchange.values("Expect")).lower():
            connection.sendall(b"HTTP/1.1 100 Continue\r\n\r\n")
        if exchange.values("Transfer-Encoding"):
            exchange.body, exchange.trailers = reader.read_chunked()
        else:
            exchange.body = reader.read_exactly(int((exchange.values("Content-Length") or [b"0"])[0]))
        exchange.complete = True

    def _perform(self, connection, reader, exchange, steps):
        for step in steps:
            if step == CLOSE:
                return False
            if step == RESET:
                reset(connection)
                return False
            if step == READ_BODY:
                self._read_body(connection, reader, exchange)
            elif isinstance(step, Trickle):
                send_bytewise(connection, step.data, self._timeout)
            elif isinstance(step, Split):
                send_split(connection, step.data, step.offset, self._timeout)
            elif step != EARLY:
                connection.sendall(step)
        return True
