"""Caddy as a reverse proxy, with automatic HTTPS disabled."""

from tests.peers.peer import Program, command_output

CADDYFILE = """{
  admin off
  auto_https off
}
http://:@port@ {
  bind 127.0.0.1
  reverse_proxy 127.0.0.1:@upstream@
}
"""


class Definition(Program):
    name = "Caddy"
    debian = {"caddy": "caddy"}
    files = {"Caddyfile": CADDYFILE}
    command = ("caddy", "run", "--config", "@directory@/Caddyfile", "--adapter", "caddyfile")
    environment = {"HOME": "@directory@", "XDG_DATA_HOME": "@directory@", "XDG_CONFIG_HOME": "@directory@"}

    def version(self):
        return command_output("caddy", "version").split()[0].lstrip("v")
