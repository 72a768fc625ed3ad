"""Reads the drain timeouts of the shipped configurations."""


from tests.deploy.documents import load_document, seconds
from tests.harness.paths import matching_files

MARGIN_SECONDS = 5


def drain_seconds(config):
    """Returns server.timeouts.drain, or its default according to the reference."""
    def timeout(section, name):
        return section.get("timeouts", {}).get(name)

    if drain := timeout(config["server"], "drain"):
        return seconds(drain)
    responses = [timeout(route, "response") or timeout(config["upstreams"][route["upstream"]], "response") or "60s"
                 for route in config["routes"]]
    return max(30, max(map(seconds, responses)) + 5)


def drain_timeouts():
    """Returns the drain timeout in seconds of each shipped host or container configuration."""
    return {path: drain_seconds(load_document(path))
            for path in matching_files("config/*.yaml", "deploy/compose/oncegate.yaml")}
