"""The Python tests. Run a script as a module from the top of the repository: python3 -m tests.chaos.run."""

import os

from tests.harness.environment import isolate

# Each test, benchmark and chaos run imports this package first, with or without tests/run.sh.
isolate(os.environ)
