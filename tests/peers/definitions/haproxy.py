"""HAProxy as a reverse proxy in HTTP mode."""

from tests.peers.peer import Program, command_output

CONFIG = """global
  maxconn 1000
defaults
  mode http
  timeout connect 5s
  timeout client 60s
  timeout server 60s
frontend clients
  bind 127.0.0.1:@port@
  default_backend app
backend app
  server one 127.0.0.1:@upstream@
"""


class Definition(Program):
    name = "HAProxy"
    debian = {"haproxy": "haproxy"}
    notes = {
        "preserves response header case and order (optional)":
            "names are lowercased unless `h1-case-adjust` is set",
    }
    files = {"haproxy.cfg": CONFIG}
    command = ("haproxy", "-db", "-f", "@directory@/haproxy.cfg")

    def version(self):
        return command_output("haproxy", "-v").split()[2].split("-")[0]
