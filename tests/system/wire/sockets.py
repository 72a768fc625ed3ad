"""Sends data in parts and waits for the peer's receive queue to empty, so that the peer reads each part separately."""

import socket
import struct

from tests.harness.waiting import wait_until

PAUSE_SECONDS = 0.0002

# Constants for querying a socket through netlink. See sock_diag(7).
NETLINK_SOCK_DIAG, SOCK_DIAG_BY_FAMILY, REQUEST = 4, 20, 1
HEADER = struct.Struct("=IHHII")
DIAG_REQUEST = struct.Struct("=BBBBI")
RECEIVE_QUEUE_OFFSET = HEADER.size + 4 + 48 + 4


def unread_bytes(local, remote):
    """Returns the receive queue length of the IPv4 socket with these addresses, or 0 if no such socket exists."""
    addresses = struct.pack("!HH", local[1], remote[1]) + b"".join(socket.inet_aton(address[0]).ljust(16, b"\0")
                                                                   for address in (local, remote))
    any_state, any_interface, no_cookie = 0xFFFFFFFF, bytes(4), b"\xff" * 8
    request = DIAG_REQUEST.pack(socket.AF_INET, socket.IPPROTO_TCP, 0, 0,
                                any_state) + addresses + any_interface + no_cookie
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, NETLINK_SOCK_DIAG) as kernel:
        kernel.send(HEADER.pack(HEADER.size + len(request), SOCK_DIAG_BY_FAMILY, REQUEST, 0, 0) + request)
        response = kernel.recv(4096)
    if HEADER.unpack_from(response)[1] != SOCK_DIAG_BY_FAMILY:
        return 0
    return struct.unpack_from("=I", response, RECEIVE_QUEUE_OFFSET)[0]


def wait_until_read(sock, timeout):
    """Waits until the peer, which must be a local process, has read all data sent on `sock`."""
    local, remote = sock.getsockname(), sock.getpeername()
    wait_until(lambda: unread_bytes(remote, local) == 0, "the peer has read all data", timeout, PAUSE_SECONDS)


def send_split(sock, data, offset, timeout):
    sock.sendall(data[:offset])
    wait_until_read(sock, timeout)
    sock.sendall(data[offset:])


def send_bytewise(sock, data, timeout):
    for offset in range(len(data)):
        sock.sendall(data[offset:offset + 1])
        wait_until_read(sock, timeout)
