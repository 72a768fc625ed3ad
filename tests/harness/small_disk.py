"""A small tmpfs for disk-full tests. It is mounted in a private namespace, so it disappears when the test exits."""

import os
import subprocess

from .processes import spawn



class SmallDisk:
    """Mounts a tmpfs on `directory`. Requires root or unprivileged user namespaces, and raises OSError otherwise.

    Prepend `command_prefix` to a command to run it inside the namespace."""

    def __init__(self, directory, size):
        self._directory = directory
        flags = ["--mount"] if os.geteuid() == 0 else ["--mount", "--user", "--map-current-user", "--keep-caps"]
        mount = f"mount -t tmpfs -o size={size},mode=0777 none '{directory}' && echo mounted && exec cat"
        self._holder = spawn(["unshare", *flags, "--propagation", "private", "sh", "-c", mount],
                             stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE,
                             text=True)
        if self._holder.stdout.readline() != "mounted\n":
            reason = self._holder.stderr.read().strip()
            self.close()
            raise OSError(reason)
        user = [] if os.geteuid() == 0 else ["--user", "--preserve-credentials"]
        # Without --root, entering the namespace would leave a chroot.
        self.command_prefix = ["nsenter", f"--target={self._holder.pid}", "--mount", "--root", "--wdns=/", *user]

    def path(self, *names):
        """Returns a path through which a process outside the namespace can access a file on the disk."""
        return os.path.join(f"/proc/{self._holder.pid}/root", self._directory.lstrip("/"), *names)

    def fill(self):
        """Uses up all free space until free() is called."""
        with open(self.path("ballast"), "wb", buffering=0) as file:
            for size in (1 << 16, 1 << 12):
                try:
                    while True:
                        file.write(bytes(size))
                except OSError:
                    pass

    def free(self):
        os.unlink(self.path("ballast"))

    def close(self):
        self._holder.kill()
        self._holder.wait()
        for stream in (self._holder.stdin, self._holder.stdout, self._holder.stderr):
            stream.close()
