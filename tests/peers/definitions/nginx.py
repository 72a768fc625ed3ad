"""nginx as a reverse proxy with keep-alive connections to the upstream."""

from tests.harness.programs import NGINX, NGINX_CONFIG
from tests.peers.peer import Program, command_output

SERVER = """upstream app { server 127.0.0.1:@upstream@; keepalive 16; }
  server { listen 127.0.0.1:@port@;
    location / { proxy_pass http://app; proxy_http_version 1.1;
      proxy_set_header Connection ""; proxy_set_header Host $http_host; } }"""


def configuration(content):
    return NGINX_CONFIG.format(directory="@directory@", content=content)


class Definition(Program):
    name = "nginx"
    debian = {"nginx": "nginx-light"}
    notes = {
        "forwards a 7,000-byte header in both directions": "`proxy_buffer_size` defaults to one memory page",
        "preserves the upstream's `Date` (optional)": "`proxy_pass_header Date` preserves it",
        "forwards 103 Early Hints": "supported since 1.29.0",
    }
    files = {"nginx.conf": configuration(SERVER)}
    command = (NGINX or "nginx", "-p", "@directory@", "-c", "@directory@/nginx.conf")

    def version(self):
        return command_output(self.command[0], "-v").split("/")[-1].strip()
