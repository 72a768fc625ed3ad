"""Measures the CPU time of process trees, including children that have exited."""

import glob
import os
import resource

TICK = os.sysconf("SC_CLK_TCK")


def _process_table():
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


def cpu_seconds(root):
    """Returns the user and system time of the process `root` and all its descendants."""
    table = _process_table()
    total, members = 0, {root}
    changed = True
    while changed:
        children = {pid for pid, (parent, _) in table.items() if parent in members} - members
        changed = bool(children)
        members |= children
    for pid in members:
        total += table.get(pid, (0, 0))[1]
    return total / TICK


def children_cpu_seconds():
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def machine_ticks():
    """Returns the idle and the total CPU ticks of the machine. Time spent waiting for the disk counts as idle."""
    with open("/proc/stat", encoding="ascii") as stat:
        ticks = [int(field) for field in stat.readline().split()[1:9]]
    return ticks[3] + ticks[4], sum(ticks)
