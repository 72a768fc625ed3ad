"""Starts child processes that do not outlive the test process."""

import glob
import os
import shutil
import signal
import subprocess

INSTALL_HINT = "run tests/run.sh --ci --install-only, or use --full instead of --ci for a test that is marked full"

forbidden_programs = set()  # The current test would have to declare these programs. conftest.py sets the value.
_children = []


def find_program(name):
    """Returns the path of a program that may be in /usr/sbin, which is on the PATH of root only."""
    return shutil.which(name) or shutil.which(name, path="/usr/sbin")


def require_program(program):
    """Raises AssertionError if the current test may not use `program`, or if it is a name that is not installed."""
    name = os.path.basename(program)
    if name in forbidden_programs:
        raise AssertionError(f'the default tier does not install {name}; add @pytest.mark.needs("{name}") to the test')
    if name == program and not find_program(name):
        raise AssertionError(f"this test needs the program {name}; {INSTALL_HINT}")


def process_table():
    """Returns {pid: (parent pid, CPU ticks)}. The ticks include those of reaped children."""
    table = {}
    for path in glob.glob("/proc/[0-9]*/stat"):
        try:
            with open(path, encoding="ascii", errors="replace") as stat:
                fields = stat.read().rpartition(")")[2].split()
        except OSError:
            continue
        table[int(path.split("/")[2])] = (int(fields[1]), sum(int(field) for field in fields[11:15]))
    return table


def spawn(command, stop_signal=signal.SIGKILL, user=None, group=None, **options):
    """Starts `command` and returns its Popen. The kernel sends it `stop_signal` when the calling thread ends.

    `user` and `group` are numeric IDs to run as. The other options are those of Popen.

    setpriv(1) does the work of Popen's `preexec_fn` and `user` options. Those options make Python call fork(), which
    can hang in the fork handlers of a library with threads, such as gRPC.
    """
    require_program(command[0])
    identity = [] if user is None else [f"--reuid={user}", f"--regid={group}", "--clear-groups"]
    process = subprocess.Popen(["setpriv", *identity, f"--pdeathsig={stop_signal.name}", "--", *command], **options)
    _children.append((process, stop_signal))
    return process


def stop_children():
    """Sends its stop signal to each process from spawn() that is still running."""
    while _children:
        process, stop_signal = _children.pop()
        process.send_signal(stop_signal)
