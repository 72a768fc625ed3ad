"""Installs peers. Debian packages are installed without starting services, and npm packages go in a given directory."""

import shutil
import subprocess

from tests.harness.paths import ROOT



def missing_packages(peer_class):
    """Returns the Debian packages that provide the programs that a peer needs but cannot find."""
    return [package
            for program, package in peer_class.debian.items()
            if not (shutil.which(program) or shutil.which(program, path="/usr/sbin"))]


def install_debian(packages):
    script = 'source deploy/debian.sh && install_missing "$@"'
    subprocess.run(["bash", "-euo", "pipefail", "-c", script, "install", *packages], check=True, cwd=ROOT)


def install_npm(packages, directory):
    """Installs the exact versions in `packages` (name -> version) without running their install scripts."""
    subprocess.run(["npm", "install", "--prefix", directory, "--ignore-scripts", "--no-audit", "--no-fund",
                    "--loglevel", "error", *(f"{name}@{version}" for name, version in packages.items())], check=True,
                   stdin=subprocess.DEVNULL)
