"""Reads and validates deployment files for the tests in this folder."""

import json
import os
import re
import subprocess

import yaml

from tests.harness.paths import ROOT
from tests.harness.proxy import run_command


def repo_path(*parts):
    return os.path.join(ROOT, *parts)


def read_text(*parts):
    with open(repo_path(*parts), encoding="utf-8") as file:
        return file.read()


def parse_documents(text):
    """Returns the non-empty YAML documents in `text`."""
    return [document for document in yaml.safe_load_all(text) if document is not None]


def load_document(*parts):
    documents = parse_documents(read_text(*parts))
    assert len(documents) == 1, parts
    return documents[0]


def project_version():
    return re.search(r"project\(oncegate VERSION (\S+)", read_text("CMakeLists.txt")).group(1)


def compose_schema_errors(objects):
    """Validates Compose documents against the published schema and returns the error messages."""
    result = subprocess.run(["node", repo_path("tests/deploy/node/validate.mjs")], input=json.dumps(objects), text=True,
                          capture_output=True, check=False)
    if result.returncode != 0:
        raise AssertionError(result.stderr)
    return json.loads(result.stdout)


def check_configuration(text, directory, secrets=(), environment=None, with_warnings=False):
    """Runs `oncegate check` on `text` and returns its errors, or "" if the configuration is valid.

    Each path in `secrets` is replaced by a dummy file in `directory`. The command connects to the store, so the hosts
    of a PostgreSQL URL are replaced by a closed loopback port. If `with_warnings` is true, warnings count as errors.
    """
    text = re.sub(r"(postgres(?:ql)?://(?:[^@/\s]*@)?)[\w.,:-]*", r"\g<1>127.0.0.1:9", text)
    for index, path in enumerate(secrets):
        secret_path = os.path.join(directory, f"secret{index}")
        with open(secret_path, "w", encoding="ascii") as file:
            file.write("postgresql://oncegate@127.0.0.1:9/oncegate" if "url" in path else f"0123456789ab{index:04}")
        text = text.replace(path, secret_path)
    config_path = os.path.join(directory, "checked.yaml")
    with open(config_path, "w", encoding="utf-8") as file:
        file.write(text)
    result = run_command("check", "-c", config_path, env=environment)
    has_failed = result.returncode != 0 or (with_warnings and ": warning: " in result.stderr)
    return result.stdout + result.stderr if has_failed else ""


def seconds(duration):
    """Converts a duration such as "30s" or "5m" to seconds. A number is returned unchanged."""
    if isinstance(duration, (int, float)):
        return duration
    number, unit = re.fullmatch(r"(\d+)(ms|s|m|h)", duration).groups()
    return int(number) * {"ms": 0.001, "s": 1, "m": 60, "h": 3600}[unit]
