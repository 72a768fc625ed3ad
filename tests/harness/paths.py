"""Locations in the source tree."""

import pathlib

ROOT = pathlib.Path(__file__).resolve().parents[2]
