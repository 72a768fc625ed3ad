"""Runs nginx as the upstream, a bare proxy, a cache, or a proxy that does the same work as a pass-through route."""

import getpass
import os
import signal
import subprocess

from tests.harness.ports import free_port, is_listening
from tests.harness.processes import spawn
from tests.harness.programs import NGINX
from tests.harness.waiting import wait_until

CONFIG = """\
user {user};
worker_processes {workers};
daemon off;
error_log {directory}/{name}.log warn;
pid {directory}/{name}.pid;
events {{ worker_connections 4096; }}
http {{
  access_log off;
  keepalive_requests 1000000000;
  client_body_temp_path {directory}/{name}-body;
  proxy_temp_path {directory}/{name}-proxy;
  fastcgi_temp_path {directory}/{name}-fastcgi;
  uwsgi_temp_path {directory}/{name}-uwsgi;
  scgi_temp_path {directory}/{name}-scgi;
  {content}
}}
"""
UPSTREAM = 'server {{ listen {host}:{port} backlog=1024; default_type application/json; location / {{ return 200 "{body}"; }} }}'
# Also answers an identity lookup at /me.
UPSTREAM_WITH_USER = UPSTREAM.replace("location /", """location = /me {{ return 200 '{{"id":17}}'; }} location /""")
BARE = """upstream app {{ server 127.0.0.1:{upstream}; keepalive 256; keepalive_requests 1000000000; }}
  server {{ listen 127.0.0.1:{port} backlog=1024;
    location / {{ proxy_pass http://app; proxy_http_version 1.1; proxy_set_header Connection ""; }} }}"""

CACHE = """proxy_cache_path {directory}/{name}-cache keys_zone=cached:10m;
  upstream app {{ server 127.0.0.1:{upstream}; keepalive 256; keepalive_requests 1000000000; }}
  server {{ listen 127.0.0.1:{port} backlog=1024;
    location / {{ proxy_pass http://app; proxy_http_version 1.1; proxy_set_header Connection "";
      proxy_cache cached; proxy_cache_key $request_uri; proxy_cache_valid 200 1h; }} }}"""

# Adds Via and forwarding headers, and writes a buffered JSON access log.
SAME_WORK = """log_format json escape=json '{{"time":"$time_iso8601","method":"$request_method","path":"$uri","status":$status,'
    '"bytes_in":$request_length,"bytes_out":$bytes_sent,"duration_ms":$request_time,"upstream_ms":"$upstream_response_time",'
    '"trace_id":"$request_id","client":"$remote_addr"}}';
  upstream app {{ server 127.0.0.1:{upstream}; keepalive 256; keepalive_requests 1000000000; }}
  server {{ listen 127.0.0.1:{port} backlog=1024; access_log /dev/null json buffer=32k flush=1s;
    location / {{ proxy_pass http://app; proxy_http_version 1.1; proxy_set_header Connection ""; proxy_set_header Host $http_host;
      proxy_set_header Via "1.1 nginx"; proxy_set_header X-Forwarded-For $proxy_add_x_forwarded_for;
      proxy_set_header X-Forwarded-Proto $scheme; proxy_set_header X-Forwarded-Host $http_host;
      proxy_set_header Forwarded "for=$remote_addr;host=\\"$http_host\\";proto=$scheme"; }} }}"""

# grpc_pass is the only HTTP/2 client in nginx. It forwards any request, but sends one at a time on each connection.
SAME_WORK_TO_HTTP2 = SAME_WORK.replace(
    'proxy_pass http://app; proxy_http_version 1.1; proxy_set_header Connection "";', "grpc_pass grpc://app;"
).replace("proxy_set_header", "grpc_set_header")


def with_http2(template, tls=None):
    """Returns the template with an HTTP/2 listener. `tls` holds the paths of a certificate and its key."""
    listen = "http2 backlog=1024;"
    if tls:
        listen = f"ssl {listen} ssl_protocols TLSv1.3; ssl_certificate {tls[0]}; ssl_certificate_key {tls[1]};"
    return template.replace("backlog=1024;", listen)


class NginxProcess:
    """Runs nginx with the complete configuration `config`, which must listen on `port`.

    With a NetworkNamespace, nginx runs there and must listen on its address instead of 127.0.0.1."""

    def __init__(self, directory, name, port, config, namespace=None):
        self.port = port
        host, prefix = (namespace.address, namespace.command_prefix) if namespace else ("127.0.0.1", [])
        path = os.path.join(directory, f"{name}.conf")
        with open(path, "w", encoding="ascii") as file:
            file.write(config)
        self._process = spawn([*prefix, NGINX, "-p", directory, "-c", path], stdin=subprocess.DEVNULL,
                              stderr=subprocess.DEVNULL, stop_signal=signal.SIGTERM)
        wait_until(lambda: is_listening(port, host), f"{name} is listening")

    @property
    def pid(self):
        return self._process.pid

    def stop(self):
        self._process.terminate()
        self._process.wait()


class Nginx(NginxProcess):
    """Runs nginx with one of the templates above. The default is the upstream."""

    def __init__(self, directory, name, upstream=None, template=UPSTREAM, workers=1, namespace=None):
        port = free_port()
        content = template.format(port=port, upstream=upstream, body="x" * 1024, directory=directory, name=name,
                                  host=namespace.address if namespace else "127.0.0.1")
        config = CONFIG.format(user=getpass.getuser(), directory=directory, name=name, content=content, workers=workers)
        super().__init__(directory, name, port, config, namespace)
