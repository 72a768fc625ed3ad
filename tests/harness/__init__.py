"""Runs the proxy and its dependencies, and provides a raw HTTP client and upstream."""
