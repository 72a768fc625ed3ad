"""Tests the output of `oncegate schema` with Ajv, and checks that the configuration reference is up to date."""

import json
import re
import subprocess
import tempfile
import unittest

import pytest

from tests.deploy.documents import check_configuration, load_document, read_text, repo_path, yaml
from tests.deploy.manual_examples import DEFAULT_ROUTE, DEFAULT_SECTIONS, example_configurations
from tests.deploy.reference import PAGES, load_schema, missing_headings, update_page, walk_settings
from tests.harness.paths import matching_files

SCHEMA = load_schema()
SETTINGS = dict(walk_settings(SCHEMA))
POLICY = "routes[].idempotency."


class Yaml12Loader(yaml.SafeLoader):
    """Editors use YAML 1.2, in which `off` and `2027-01-31` are strings. PyYAML implements YAML 1.1."""


Yaml12Loader.add_constructor("tag:yaml.org,2002:timestamp", lambda _, node: node.value)
Yaml12Loader.add_constructor("tag:yaml.org,2002:bool",
                             lambda _, node: {"true": True, "false": False}.get(node.value.lower(), node.value))


def parse(text):
    return yaml.load(text, Yaml12Loader)


def schema_errors(documents):
    """Returns the list of Ajv errors for each document."""
    result = subprocess.run(["node", repo_path("tests/deploy/node/validate_configuration.mjs")], text=True, check=False,
                            input=json.dumps({"schema": SCHEMA, "documents": documents}), capture_output=True)
    assert result.returncode == 0, result.stderr
    return json.loads(result.stdout)


def with_setting(path, value):
    """Returns a minimal configuration in which the setting `path` has `value`."""
    route = {**DEFAULT_ROUTE, "idempotency": {"scope": ["route"]}}
    document = node = json.loads(json.dumps({**DEFAULT_SECTIONS, "routes": [route]}))
    *parents, key = path.replace("upstreams.NAME", "upstreams.app").split(".")
    for name in parents:
        node = node.setdefault(name[:-2], [{}])[0] if name.endswith("[]") else node.setdefault(name, {})
    node[key] = value
    return document


def loader_tests():
    """Yields (path, document, expected errors) for the loader's test files, except those that are not standard YAML."""
    for path in matching_files("tests/data/config/*.test"):
        text, errors = read_text(path).split("\n" + "-" * 40 + "\n")
        try:
            document = parse(text)
        except yaml.YAMLError:
            continue
        yield path, document, errors


@pytest.mark.needs("node")
class ValidConfigurations(unittest.TestCase):
    def assert_accepted(self, cases):
        for (name, _), errors in zip(cases, schema_errors([document for _, document in cases])):
            with self.subTest(name):
                self.assertEqual(errors, [])

    def test_shipped_files_and_examples(self):
        paths = matching_files("config/*.yaml", "deploy/**/oncegate.yaml")
        self.assertGreaterEqual(len(paths), 7)
        cases = [(path, parse(read_text(path))) for path in paths]
        cases.append(("Helm chart", parse(load_document("deploy/helm/oncegate/values.yaml")["config"])))
        cases += [(f"{path}: {text}", parse(text))
                  for path in matching_files("README.md", "deploy/docs/**/*.md") for text in example_configurations(path)]
        cases += [(path, document) for path, document, errors in loader_tests() if not errors]
        self.assertGreater(len(cases), 50)
        self.assert_accepted(cases)


@pytest.mark.full
@pytest.mark.needs("node")
class AgreementWithCheck(unittest.TestCase):
    def assert_verdict(self, is_valid, cases):
        documents = [with_setting(path, value) for path, value in cases]
        with tempfile.TemporaryDirectory() as directory:
            for case, document, errors in zip(cases, documents, schema_errors(documents)):
                with self.subTest(case):
                    output = check_configuration(json.dumps(document), directory, environment={"N": "2"})
                    self.assertEqual(output == "", is_valid, output)
                    self.assertEqual(errors == [], is_valid, errors)

    def test_unusual_values_are_accepted(self):
        self.assert_verdict(True, [
            ("server.threads", "${N}"), ("server.timeouts.head", "${N}s"), ("log.access", "${ACCESS:-false}"),
            ("log.level", "${LEVEL:-debug}"), ("server.listeners[].protocols", ["http${N}"]),
            (POLICY + "errors", "${ERRORS:-problem}"), (POLICY + "fingerprint", "${FINGERPRINT:-off}"),
            ("tracing", None), ("admin.token_file", None), (POLICY + "key.pattern", None),
            ("store.cache.size", 0),
            ("routes[].name", 7), ("routes[].match.headers", {"X-Version": 2, "X-Beta": True}),
            ("routes[].match.exact", "true"), (POLICY + "fingerprint.mismatch_status", "409"),
            ("server.listeners[].https_redirect", 8443), ("upstreams.NAME.max_keyed_streams", 100),
            (POLICY + "scope", ["host?", "caller?", "header:X-Tenant?"]), (POLICY + "key.required", False),
            (POLICY + "record.free_statuses", [404, "405", "407-409", "3xx"]),
            (POLICY + "record.labels", {"order": "json:/order_id", "client_key": "key"}),
        ])

    def test_wrong_values_are_rejected(self):
        self.assert_verdict(False, [
            ("server.threads", "2"), ("server.threads", -1), ("server.threads", 1.5), ("server.threads", "$${N}"),
            ("server.timeouts.head", 30), ("server.timeouts.head", "1h30m"), ("server.limits.request_body", "64KB"),
            ("server.limits.request_head", 0), ("log.access", "true"), ("log.level", "verbose"), ("log.level", None),
            ("log", "${N}"), ("server.trusted_proxies", "${PROXIES:-unix}"), ("server.listeners[].protocols", ["h2"]),
            ("upstreams.NAME.max_keyed_streams", 101), ("upstreams.NAME.health", {"interval": "5s"}),
            ("routes[].name", ["a"]), ("routes[].match.headers", {"X-Version": [2]}),
            ("policies", {"a": {"tll": "1h"}}),
            (POLICY + "scope", "route"), (POLICY + "scope", ["route?"]), (POLICY + "preset", "stripe"),
            (POLICY + "key.from", "json:id"), (POLICY + "key.required", "2027-01-31"), (POLICY + "fingerprint", False),
            (POLICY + "record.free_statuses", ["1xx"]), (POLICY + "record.labels", {"order": "body"}),
            (POLICY + "errors", {"no-route": {"body": "{}"}}), (POLICY + "errors", {"key-missing": {"text": "{}"}}),
        ])

    def test_errors_in_the_loader_tests_are_found_at_the_same_place(self):
        """Covers each error about an unknown or missing key, an unknown keyword, or the type of a value."""
        value_error = re.compile(
            r"^\S+ (\S+): (?:unknown (?:value|preset)|missing required key|expected a|has no value|\S+ has no unit"
            r"|must be true or false|'.*' is not a valid (?:integer|duration;|size))", re.M)
        # The schema cannot distinguish a misspelled `preserve` from a host name, or detect an overflowing duration.
        beyond_schema = re.compile(r".*(\]\.host: unknown value|'\d{20}s').*")
        cases = [(path, document, beyond_schema.sub("", errors)) for path, document, errors in loader_tests() if errors]
        count = 0
        for (path, _, expected), errors in zip(cases, schema_errors([case[1] for case in cases])):
            found = {error["instancePath"] for error in errors}
            found |= {f"{error['instancePath']}/{error['params'][parameter]}" for error in errors
                      for parameter in ("additionalProperty", "propertyName") if parameter in error["params"]}
            unknown_keys = re.findall(r"^\S+ unknown key '(.*?)'(?: in ([^;\n]+))?", expected, re.M)
            for setting in value_error.findall(expected) + [f"{parent}.{key}" for key, parent in unknown_keys]:
                with self.subTest(path, setting=setting):
                    self.assertIn("/" + re.sub(r"[.[]", "/", setting.replace("]", "")).lstrip("/"), found)
                count += 1
        self.assertGreater(count, 100)


class Annotations(unittest.TestCase):
    def test_defaults_have_json_types(self):
        for path, value in [("server.threads", 0), ("log.access", True), ("tracing.sample", 1.0),
                            ("server.listeners[].socket_mode", "0660"), (POLICY + "ttl", "24h"),
                            (POLICY + "record.unknown_statuses", [502, 504, 520, 522, 524])]:
            self.assertEqual(json.dumps(SETTINGS[path]["default"]), json.dumps(value), path)

    @pytest.mark.needs("node")
    def test_every_default_is_accepted(self):
        cases = [(path, setting["default"]) for path, setting in SETTINGS.items()
                 if "default" in setting and not path.startswith(POLICY + "errors.")]
        self.assertGreater(len(cases), 80)
        for case, errors in zip(cases, schema_errors([with_setting(*case) for case in cases])):
            # Errors elsewhere are expected, because an optional section can have other, required keys.
            key = case[0].split(".")[-1]
            self.assertEqual([error for error in errors if re.search(rf"/{key}(/\d+)?$", error["instancePath"])], [])


class Reference(unittest.TestCase):
    maxDiff = 3000

    def test_generated_text_is_current(self):
        for page, prefix in PAGES.items():
            text = read_text(page)
            self.assertEqual(text.splitlines(), update_page(text, prefix, SETTINGS).splitlines(),
                             f"{page} is out of date; see 'Configuration reference' in tests/README.md")

    def test_every_setting_has_a_heading(self):
        self.assertEqual(missing_headings(SETTINGS), [])
        self.assertEqual(missing_headings(["log.colour"]), ["log.colour"])

    def test_update_replaces_generated_text_and_keeps_the_rest(self):
        settings = {"a": {"markdownDescription": "**Type:** size. **Default:** `2B`.\n\nThe size of a record."}}
        current = "### `a`\n\n**Type:** size. **Default:** `2B`.\n\nThe size of a record."
        stale = "### `a`\n\n**Type:** size. **Default:** `1B`.\n\nThe\nlength."
        rest = " It is [small](#b).\n\nAn example.\n"
        self.assertEqual(update_page(stale + rest, "", settings), current + rest)
        self.assertEqual(update_page("### `a`\n\n## B\n", "", settings), current + "\n\n## B\n")
        linked = current.replace("record", "[record](#b)") + rest
        self.assertEqual(update_page(linked, "", settings), linked)
