"""nginx configured to approximate idempotency with a cache lock and a cache keyed by caller and Idempotency-Key."""

from tests.peers.definitions.nginx import Definition as Nginx
from tests.peers.definitions.nginx import configuration

SERVER = """proxy_cache_path @directory@/cache keys_zone=responses:10m inactive=24h;
  upstream app { server 127.0.0.1:@upstream@; keepalive 16; }
  server { listen 127.0.0.1:@port@;
    location / { proxy_pass http://app; proxy_http_version 1.1;
      proxy_set_header Connection ""; proxy_set_header Host $http_host;
      proxy_cache responses; proxy_cache_methods POST;
      proxy_cache_key "$request_method $request_uri $http_authorization $http_idempotency_key";
      proxy_cache_valid any 24h; proxy_ignore_headers Cache-Control Expires Set-Cookie Vary;
      proxy_ignore_client_abort on;
      proxy_no_cache $no_key; proxy_cache_bypass $no_key;
      proxy_cache_lock on; proxy_cache_lock_age 60s; proxy_cache_lock_timeout 60s; } }
  map $http_idempotency_key $no_key { "" 1; default 0; }"""


class Definition(Nginx):
    name = "nginx, proxy_cache"
    description = "cache keyed by `Idempotency-Key`"
    keyed = True
    files = {"nginx.conf": configuration(SERVER)}
