"""Starts child processes that do not outlive the test process."""

import signal
import subprocess

_children = []


def spawn(command, stop_signal=signal.SIGKILL, user=None, group=None, **options):
    """Starts `command` and returns its Popen. The kernel sends it `stop_signal` when the calling thread ends.

    `user` and `group` are numeric IDs to run as. The other options are those of Popen.

    setpriv(1) does the work of Popen's `preexec_fn` and `user` options. Those options make Python call fork(), which
    can hang in the fork handlers of a library with threads, such as gRPC.
    """
    identity = [] if user is None else [f"--reuid={user}", f"--regid={group}", "--clear-groups"]
    process = subprocess.Popen(["setpriv", *identity, f"--pdeathsig={stop_signal.name}", "--", *command], **options)
    _children.append((process, stop_signal))
    return process


def stop_children():
    """Sends its stop signal to each process from spawn() that is still running."""
    while _children:
        process, stop_signal = _children.pop()
        process.send_signal(stop_signal)
