"""Installs the npm packages of the programs in the folder `packages`."""

import os
import subprocess

FOLDER = os.path.join(os.path.dirname(os.path.abspath(__file__)), "packages")


def install():
    """Installs the packages unless they are present. Raises CalledProcessError if npm fails."""
    if not os.path.isdir(os.path.join(FOLDER, "node_modules")):
        subprocess.run(["npm", "ci", "--prefix", FOLDER, "--ignore-scripts", "--no-audit", "--no-fund"], check=True)
