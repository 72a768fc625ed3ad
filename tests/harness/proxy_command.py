"""Runs `oncegate proxy` with a temporary directory as its working directory and its home."""

import json
import os
import subprocess

from .cases import SystemCase
from .ports import free_port
from .proxy import Oncegate, binary, run_command
from .waiting import DEFAULT_TIMEOUT


def private_home(directory):
    return {"HOME": directory, "XDG_STATE_HOME": ""}


class ProxyCommand(Oncegate):
    """An `oncegate proxy` process that receives its addresses through the environment."""

    def __init__(self, directory, arguments, environment, name="command"):
        super().__init__(directory, None, name, private_home(directory) | environment)
        self._arguments = arguments

    def _prepare_command(self):
        self._environment |= {"ONCEGATE_LISTEN": f"127.0.0.1:{self.port}",
                              "ONCEGATE_ADMIN": f"127.0.0.1:{self.admin_port}"}
        return ["proxy", *self._arguments]

    def run(self, *arguments):
        """Runs another command in the same environment, as `docker exec` does."""
        return run_command(*arguments, env=self._environment)

    def order(self, key, fields=(), order_id="A-1"):
        return self.post(key, json.dumps({"order_id": order_id}).encode(), "/orders", fields)


class ProxyCommandCase(SystemCase):
    def start(self, *arguments, **environment):
        self._proxies.append(ProxyCommand(self.directory, arguments, environment, f"command{len(self._proxies)}"))
        return self._proxies[-1].start()

    def run_proxy(self, *arguments, **environment):
        """Runs the command on free ports until it exits, and returns the CompletedProcess."""
        addresses = {name: f"127.0.0.1:{free_port()}" for name in ("ONCEGATE_LISTEN", "ONCEGATE_ADMIN")}
        return subprocess.run([binary(), "proxy", *arguments], cwd=self.directory, text=True, capture_output=True,
                              env={**os.environ, **private_home(self.directory), **addresses, **environment},
                              timeout=DEFAULT_TIMEOUT, check=False)

    def fail_to_start(self, *arguments, **environment):
        """Returns the exit code and standard error."""
        result = self.run_proxy(*arguments, **environment)
        return result.returncode, result.stderr
