"""Completes the manual's YAML examples so that they can be loaded."""

import re
import textwrap

from tests.deploy.documents import read_text, yaml

ROUTE_KEYS = {"match", "idempotency", "headers", "cors", "authorize", "jwt", "signature"}
DEFAULT_ROUTE = {"name": "example", "match": {"path": "/**"}, "upstream": "app"}
DEFAULT_SECTIONS = {
    "server": {"listeners": [{"bind": "127.0.0.1:8080"}]},
    "upstreams": {"app": {"servers": ["http://127.0.0.1:9000"]}},
    "routes": [DEFAULT_ROUTE],
}


def example_configurations(path):
    """Yields each YAML example on a page, extended to a complete configuration."""
    for block in re.findall(r"^```yaml\n(.*?)^```", read_text(path), re.M | re.S):
        keys = set(yaml.safe_load(block))
        if keys & {"scrape_configs", "synchronous_mode", "apiVersion", "extraVolumes", "initContainers",
                   "fullnameOverride"}:
            continue  # This is a Prometheus, Patroni, Kubernetes or Helm configuration.
        if keys <= ROUTE_KEYS:
            route = {name: value for name, value in DEFAULT_ROUTE.items() if name not in keys}
            block = yaml.safe_dump({"routes": [route]}) + textwrap.indent(block, "  ")
            keys = {"routes"}
        missing = [yaml.safe_dump({name: section}) for name, section in DEFAULT_SECTIONS.items() if name not in keys]
        yield "".join(missing) + block
