"""The Python tests. Run a script as a module from the top of the repository: python3 -m tests.chaos.run."""
