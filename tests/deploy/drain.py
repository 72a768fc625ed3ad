"""Reads the drain timeouts of the shipped configurations."""

import glob
import re

from documents import ROOT, read_text, seconds

MARGIN_SECONDS = 5


def drain_timeouts():
    """Returns the drain timeout in seconds of each shipped host or container configuration."""
    configured = {path: re.findall(r"\bdrain: (\w+)", read_text(path))
               for path in [*glob.glob("config/*.yaml", root_dir=ROOT), "deploy/compose/oncegate.yaml"]}
    default = configured["config/oncegate.yaml"]
    return {path: seconds(*(drain or default)) for path, drain in configured.items()}
