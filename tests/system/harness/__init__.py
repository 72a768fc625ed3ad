"""System test harness: runs the proxy and its dependencies, and provides a raw HTTP client and upstream."""
