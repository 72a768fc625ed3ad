"""Apache httpd with mod_proxy_http, configured to forward the request target unchanged."""

import os

from tests.peers.peer import Program, command_output

CONFIG = """ServerRoot @directory@
ServerName localhost
PidFile @directory@/apache.pid
Listen 127.0.0.1:@port@
ErrorLog @directory@/apache.log
LoadModule mpm_event_module /usr/lib/apache2/modules/mod_mpm_event.so
LoadModule authz_core_module /usr/lib/apache2/modules/mod_authz_core.so
LoadModule proxy_module /usr/lib/apache2/modules/mod_proxy.so
LoadModule proxy_http_module /usr/lib/apache2/modules/mod_proxy_http.so
AllowEncodedSlashes NoDecode
ProxyPreserveHost On
ProxyPass / http://127.0.0.1:@upstream@/ nocanon
"""


class Definition(Program):
    name = "Apache httpd"
    debian = {"apache2": "apache2-bin"}
    files = {"apache.conf": CONFIG}
    # Apache does not serve requests as root. setpriv switches the user, because Apache's own switch would clear the
    # parent-death signal.
    command = (*(("setpriv", "--reuid=www-data", "--regid=www-data", "--clear-groups", "--pdeathsig=KILL")
                 if os.geteuid() == 0 else ()), "apache2", "-X", "-f", "@directory@/apache.conf")

    def version(self):
        return command_output("apache2", "-v").split("Apache/")[1].split()[0]
