"""Varnish with one backend and the built-in VCL, which forwards POST requests without caching."""

from tests.peers.peer import Program, command_output

VCL = """vcl 4.1;
backend app { .host = "127.0.0.1"; .port = "@upstream@"; }
"""


class Definition(Program):
    name = "Varnish"
    debian = {"varnishd": "varnish"}
    files = {"app.vcl": VCL}
    command = ("varnishd", "-F", "-j", "none", "-n", "@directory@/varnish", "-a", "127.0.0.1:@port@", "-f",
               "@directory@/app.vcl", "-s", "malloc,64m")

    def version(self):
        return command_output("varnishd", "-V").split("varnish-")[1].split()[0]
