"""Hostile clients for hostile.py. They send prepared bytes and parse almost nothing, so that they need little CPU."""

import collections
import select
import socket
import time

from tests.harness.frames import (ACK, DATA, END_STREAM, GOAWAY, HEADERS, INITIAL_WINDOW_SIZE, MAX_INT31, PREFACE,
                                  RST_STREAM, SETTINGS, WINDOW_UPDATE, frame, headers, settings, window_update)
from tests.harness.http import reset

ADDRESS = "127.0.0.2"
IP_BIND_ADDRESS_NO_PORT = 24  # Without this option, bind() becomes slow when thousands of ports are in use.
TICK_SECONDS = 0.01  # The attackers sleep between rounds, so that they leave the cores to the proxy.
CONNECTS_PER_TICK = 40
INITIAL_WINDOW = 65_535
MAX_STREAMS = 128  # The proxy's limit for one connection.


class Attacker:
    """The state of one connection. `output` queues the bytes to send, and `counts` is shared by all connections."""

    def __init__(self):
        self.output = collections.deque()
        self.counts = None

    def start(self):
        """Queues the first bytes. The base class stays silent."""

    def receive(self, data):
        """Processes input. Returns False if the connection must be replaced."""
        return True


class Http1(Attacker):
    """Keeps `depth` requests outstanding. `request()` returns the next one as a list of byte strings.

    With `ends` false, the request is incomplete, so the connection is replaced after a response. A balancer would
    otherwise keep it open and wait for the rest of the body."""

    STATUS_LINE = b"HTTP/1.1 "

    def __init__(self, request, depth=1, ends=True):
        super().__init__()
        self._request, self._depth, self._ends, self._tail = request, depth, ends, b""

    def start(self):
        self._send(self._depth)

    def _send(self, count):
        parts = [part for _ in range(count) for part in self._request()]
        self.output.extend([b"".join(parts)] if count > 1 else parts)
        self.counts["requests"] += count

    def receive(self, data):
        data = self._tail + data
        self._tail = data[1 - len(self.STATUS_LINE):]
        responses = data.count(self.STATUS_LINE)
        self.counts["ended"] += responses
        if responses and not self._ends:
            return False
        self._send(responses)
        return True


class Http2(Attacker):
    """Keeps MAX_STREAMS streams open. `block(is_first)` returns the field block of the next request.

    With `reads` false, the window of each stream is zero. With `ends` false, the announced body is never completed.
    With `uploads` true, each stream sends as much data as its window allows."""

    MAX_REQUESTS = 5_000  # The responses to this many requests fit into the window of the connection.

    def __init__(self, block, reads=True, ends=True, uploads=False):
        super().__init__()
        self._block, self._reads, self._ends, self._uploads = block, reads, ends, uploads
        self._open, self._sent, self._input = set(), 0, b""

    def start(self):
        window = MAX_INT31 if self._reads else 0
        self.output.append(PREFACE + settings((INITIAL_WINDOW_SIZE, window))
                           + window_update(0, MAX_INT31 - INITIAL_WINDOW))
        self._open_streams()

    def _open_streams(self):
        count = min(MAX_STREAMS - len(self._open), self.MAX_REQUESTS - self._sent)
        numbers = range(2 * self._sent + 1, 2 * (self._sent + count), 2)
        if numbers:
            self.output.append(b"".join(headers(number, self._block(number == 1), self._ends) for number in numbers))
        self._open.update(numbers)
        self._sent += count
        self.counts["requests"] += count
        for number in numbers:
            self._upload(number, INITIAL_WINDOW)

    def _upload(self, number, size):
        if self._uploads and number in self._open:
            frames, rest = divmod(size, 16_384)
            self.output.extend([frame(DATA, 0, number, bytes(16_384))] * frames + [frame(DATA, 0, number, bytes(rest))])

    def receive(self, data):
        data, start = self._input + data, 0
        while start + 9 <= len(data) and (end := start + 9 + int.from_bytes(data[start:start + 3], "big")) <= len(data):
            kind, flags, number = data[start + 3], data[start + 4], int.from_bytes(data[start + 5:start + 9], "big")
            start = end
            if kind == GOAWAY:
                return False
            if kind == WINDOW_UPDATE:
                self._upload(number, int.from_bytes(data[end - 4:end], "big"))
            if kind == SETTINGS and not flags & ACK:
                self.output.append(frame(SETTINGS, ACK))
            # The server counts a stream without an end of the request until it has sent RST_STREAM.
            is_complete = self._ends and kind in (HEADERS, DATA) and flags & END_STREAM
            if (is_complete or kind == RST_STREAM) and number in self._open:
                self._open.remove(number)
                self.counts["ended"] += 1
        self._input = data[start:]
        self._open_streams()
        return bool(self._open)


def attack(port, new_attacker, connections, is_over):
    """Keeps `connections` connections open until `is_over()` returns true, and replaces those that the proxy closes.

    Returns the numbers of `requests` started, requests `ended` by a response or a reset, connections `closed` and
    `bytes` sent."""
    counts = collections.Counter(requests=0, ended=0, closed=0, bytes=0)
    active = {}

    def connect():
        sock, attacker = socket.socket(), new_attacker()
        sock.setblocking(False)
        sock.setsockopt(socket.IPPROTO_IP, IP_BIND_ADDRESS_NO_PORT, 1)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        sock.bind((ADDRESS, 0))
        sock.connect_ex(("127.0.0.1", port))
        attacker.counts = counts
        attacker.start()
        active[sock.fileno()] = sock, attacker
        poller.register(sock, select.EPOLLIN | select.EPOLLOUT)

    def transfer(sock, attacker, events):
        """Returns False if the connection has ended."""
        try:
            if events != select.EPOLLOUT and not ((data := sock.recv(1 << 20)) and attacker.receive(data)):
                return False
            while attacker.output:
                sent = sock.send(attacker.output[0])
                counts["bytes"] += sent
                if rest := memoryview(attacker.output.popleft())[sent:]:
                    attacker.output.appendleft(rest)
                    break
        except BlockingIOError:
            pass
        except OSError:
            return False
        poller.modify(sock, select.EPOLLIN | (select.EPOLLOUT if attacker.output else 0))
        return True

    with select.epoll() as poller:
        try:
            while not is_over():
                for _ in range(min(connections - len(active), CONNECTS_PER_TICK)):
                    connect()
                for descriptor, events in poller.poll(0):
                    if not transfer(*active[descriptor], events):
                        counts["closed"] += 1
                        reset(active.pop(descriptor)[0])  # A normal close would leave the port in TIME_WAIT.
                time.sleep(TICK_SECONDS)
        finally:
            for sock, _ in active.values():
                reset(sock)
    return counts
