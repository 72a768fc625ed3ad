"""The deployment files as the tests read them: YAML documents, and what the project says of itself elsewhere."""

import json
import os
import re
import subprocess
import sys

HERE = os.path.dirname(os.path.abspath(__file__))
ROOT = os.path.dirname(os.path.dirname(HERE))
sys.path.insert(0, os.path.join(ROOT, "tests", "system"))
sys.path.append("/usr/lib/python3/dist-packages")  # Debian's PyYAML, for an interpreter that has none of its own

import yaml  # noqa: E402

from harness.proxy import run_command  # noqa: E402


def path_of(*parts):
    return os.path.join(ROOT, *parts)


def text_of(*parts):
    with open(path_of(*parts), encoding="utf-8") as file:
        return file.read()


def documents_in(text):
    """Every YAML document of a text that is not blank."""
    return [document for document in yaml.safe_load_all(text) if document is not None]


def document_of(*parts):
    found = documents_in(text_of(*parts))
    assert len(found) == 1, parts
    return found[0]


def project_version():
    return re.search(r"project\(oncegate VERSION (\S+)", text_of("CMakeLists.txt")).group(1)


def compose_schema_faults(objects):
    """Validates Compose documents against the published schema and returns the error messages."""
    done = subprocess.run(["node", os.path.join(HERE, "node", "validate.mjs")], input=json.dumps(objects), text=True,
                          capture_output=True, check=False)
    if done.returncode != 0:
        raise AssertionError(done.stderr)
    return json.loads(done.stdout)


def configuration_faults(text, directory, secrets=(), environment=None):
    """What `oncegate check` says of a configuration whose secret files lie in a container: `secrets` are their paths there."""
    for number, path in enumerate(secrets):
        stand_in = os.path.join(directory, f"secret{number}")
        with open(stand_in, "w", encoding="ascii") as file:
            file.write("postgresql://oncegate@127.0.0.1/oncegate" if "url" in path else "0123456789abcdef")
        text = text.replace(path, stand_in)
    checked = os.path.join(directory, "checked.yaml")
    with open(checked, "w", encoding="utf-8") as file:
        file.write(text)
    done = run_command("check", "-c", checked, env=environment)
    return "" if done.returncode == 0 else done.stdout + done.stderr


def seconds(duration):
    """30s, 5m; a number is one of seconds."""
    if isinstance(duration, (int, float)):
        return duration
    number, unit = re.fullmatch(r"(\d+)(ms|s|m|h)", duration).groups()
    return int(number) * {"ms": 0.001, "s": 1, "m": 60, "h": 3600}[unit]


def size_bytes(size):
    """64KiB as the program writes it, 1Gi as Kubernetes does, 1g as Compose does."""
    number, unit = re.fullmatch(r"(\d+)([KMGkmg])i?B?", size).groups()
    return int(number) << {"k": 10, "m": 20, "g": 30}[unit.lower()]
