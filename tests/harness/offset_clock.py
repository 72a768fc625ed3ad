"""Shifts the wall clock of a single process while it is running."""

import os
import struct

from .proxy import preload

# This preloaded library offsets the wall clock and leaves the monotonic clock unchanged. It makes direct system calls
# because sanitizers read the clock before other libraries are initialized.
SOURCE = r"""
#define _GNU_SOURCE
#include <fcntl.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

static long long clock_offset(void) {
    static volatile const long long* seconds;
    if (!seconds) {
        const long file = syscall(SYS_openat, AT_FDCWD, getenv("CLOCK_OFFSET_FILE"), O_RDONLY | O_CLOEXEC);
        seconds = (const long long*)syscall(SYS_mmap, NULL, sizeof *seconds, PROT_READ, MAP_SHARED, file, 0);
    }
    return *seconds;
}
int clock_gettime(clockid_t clock, struct timespec* now) {
    const int result = (int)syscall(SYS_clock_gettime, clock, now);
    if (result == 0 && (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE)) now->tv_sec += clock_offset();
    return result;
}
time_t time(time_t* out) {
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    if (out) *out = now.tv_sec;
    return now.tv_sec;
}
int gettimeofday(struct timeval* now, void* zone) {
    struct timespec exact;
    (void)zone;
    clock_gettime(CLOCK_REALTIME, &exact);
    now->tv_sec = exact.tv_sec;
    now->tv_usec = exact.tv_nsec / 1000;
    return 0;
}
"""


class OffsetClock:
    """Controls the wall clock of the processes that are started with the variables in `environment`."""

    def __init__(self, directory, name):
        self._path = os.path.join(directory, name + ".clock")
        self.set_offset(0)
        self.environment = {**preload(directory, "offset_clock", SOURCE), "CLOCK_OFFSET_FILE": self._path}

    def set_offset(self, seconds):
        """Sets the offset from the real time. Offsets do not accumulate."""
        file = os.open(self._path, os.O_WRONLY | os.O_CREAT | os.O_CLOEXEC, 0o600)
        os.pwrite(file, struct.pack("q", seconds), 0)
        os.close(file)
