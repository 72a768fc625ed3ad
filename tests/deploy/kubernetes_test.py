"""Renders the manifests and the chart with kubectl and Helm, and applies them to a real API server.

The tools must be on PATH. `tests/run.sh --full` installs them (see tools.sh)."""

import base64
import copy
import json
import re
import tempfile
import unittest
from pathlib import Path

import pytest

from tests.deploy.documents import check_configuration, load_document, parse_documents, project_version, read_text, yaml
from tests.deploy.drain import MARGIN_SECONDS, drain_timeouts
from tests.deploy.kubernetes_cluster import Cluster, CommandError
from tests.deploy.pod_rules import SECRETS, ManifestSet, rule_violations, store_schema
from tests.deploy.snippets import read_blocks, read_commands
from tests.harness.certificates import CertificateAuthority
from tests.harness.ports import free_port
from tests.harness.postgres import NO_FSYNC, Postgres
from tests.harness.tls_case import TlsCase
from tests.harness.waiting import let_time_pass

pytestmark = [pytest.mark.full,
              pytest.mark.needs("etcd", "helm", "kube-apiserver", "kube-controller-manager", "kubectl")]

CHART = "deploy/helm/oncegate"
EDGE, SIDECAR = OVERLAYS = ("deploy/kubernetes/edge", "deploy/kubernetes/sidecar")
MANUAL = "deploy/docs/how-to/kubernetes.md"
DEFAULT_CONFIG = load_document(CHART, "values.yaml")["config"]
CHART_VARIANTS = {
    "chart": {},
    "minimal chart": {"autoscaling": {"enabled": False}, "networkPolicy": {"enabled": False},
                      "image": {"tag": "1.2.3"}},
    "chart with all options": {"podAnnotations": {"a": "b"}, "nodeSelector": {"disk": "ssd"},
                               "imagePullSecrets": [{"name": "pull"}], "tolerations": [{"operator": "Exists"}],
                               "affinity": {"nodeAffinity": {}}},
    "chart with other names": {"fullnameOverride": "gateway", "serviceAccount": {"name": "payments"}},
}

# Each mistake consists of a field path, an incorrect value and part of the expected error message.
POD = ["Deployment", "spec", "template", "spec"]
CONTAINER = [*POD, "containers", 0]
MISTAKES_FOR_RULES = [
    (["Service", "spec", "selector", "app.kubernetes.io/name"], "other", "selector"),
    (["Service", "spec", "selector"], {"app.kubernetes.io/name": "oncegate"}, "pods of other deployments"),
    (["HorizontalPodAutoscaler", "spec", "scaleTargetRef", "name"], "other", "target does not exist"),
    (["HorizontalPodAutoscaler", "spec", "maxReplicas"], 5, "100 database connections"),
    (["Deployment", "spec", "replicas"], 3, "replicas"),
    ([*POD, "serviceAccountName"], "other", "service account"),
    ([*POD, "volumes", 0, "configMap", "name"], "other", "ConfigMap"),
    ([*POD, "volumes", 0, "name"], "other", "mounted"),
    ([*CONTAINER, "args", 2], "/etc/other.yaml", "ConfigMap's file"),
    ([*CONTAINER, "env"], [{"name": "ONCEGATE_SCHEMA", "value": "a"}], "ONCEGATE_TOKEN_FILE"),
    ([*CONTAINER, "ports", 0, "containerPort"], 8081, "listens on"),
    (["Service", "spec", "ports", 0, "targetPort"], "https", "nothing listens"),
    (["Service", "spec", "ports", 0, "targetPort"], "admin", "exposed to clients"),
    (["NetworkPolicy", "spec", "egress", 2, "ports", 0, "port"], 9001, "reach"),
    ([*POD, "terminationGracePeriodSeconds"], 30, "too short"),
    ([*POD, "automountServiceAccountToken"], True, "token"),
    ([*CONTAINER, "securityContext", "readOnlyRootFilesystem"], False, "hardened"),
    ([*CONTAINER, "resources", "limits"], {}, "no memory limit"),
    ([*POD, "volumes", 2, "emptyDir"], {"medium": "Memory"}, "outside the budget"),
]
MISTAKES_FOR_SERVER = [
    (["Service", "metadata", "nmae"], "x", "unknown field"),
    ([*POD, "securityContext", "runAsNonRoot"], False, "PodSecurity.*runAsNonRoot"),
    ([*CONTAINER, "securityContext", "allowPrivilegeEscalation"], True, "PodSecurity.*allowPrivilegeEscalation"),
    ([*CONTAINER, "securityContext", "capabilities"], {}, "PodSecurity.*capabilities"),
]

cluster = None


def setUpModule():
    global cluster
    cluster = Cluster()
    unittest.addModuleCleanup(cluster.close)


def render(*options, values=None, release="oncegate", namespace="default"):
    """Returns the objects that `helm template` produces."""
    return parse_documents(cluster.run("helm", "template", release, CHART, "-n", namespace, "-f", "-", *options,
                                    stdin=json.dumps(values or {})))


def install(namespace, *options, chart=CHART, values=None):
    """Installs or upgrades the release `oncegate`."""
    cluster.run("helm", "upgrade", "--install", "--reset-values", "oncegate", chart, "-n", namespace, "-f", "-", *options,
                stdin=json.dumps(values or {}))


def admitted_pod(namespace):
    return cluster.wait_until(lambda: cluster.get(namespace, "pods"), "a pod is admitted")[0]


def manual_example(word):
    """Returns the only YAML example in the manual that contains `word`."""
    text, = (text for language, text in read_blocks(MANUAL) if language == "yaml" and word in text)
    return yaml.safe_load(text)


def configuration_errors(objects):
    """Returns the errors that `oncegate check` reports for the pod's configuration and environment."""
    manifests = ManifestSet(objects)
    secrets = [f"/run/secrets/oncegate/{key}" for key in sorted(SECRETS)]
    with tempfile.TemporaryDirectory() as directory:
        text = manifests.one("ConfigMap")["data"]["oncegate.yaml"]
        return check_configuration(text, directory, secrets, manifests.environment)


class Manifests(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.deployments = {name: render(values=values) for name, values in CHART_VARIANTS.items()}
        for overlay in OVERLAYS:
            cls.deployments[overlay] = parse_documents(cluster.run("kubectl", "kustomize", overlay, allow_warnings=False))

    def edge_with(self, path, value):
        """Returns a copy of the edge manifests with one field changed."""
        objects = copy.deepcopy(self.deployments[EDGE])
        parent = ManifestSet(objects).one(path[0])
        for key in path[1:-1]:
            parent = parent[key]
        parent[path[-1]] = value
        return objects

    def test_server_accepts_the_objects_and_admits_their_pods(self):
        for name, objects in self.deployments.items():
            with self.subTest(name):
                namespace = cluster.create_namespace()
                cluster.apply(namespace, objects)
                admitted_pod(namespace)

    def test_server_detects_mistakes(self):
        for path, value, message in MISTAKES_FOR_SERVER:
            with self.subTest(message), self.assertRaisesRegex(CommandError, message):
                cluster.apply(cluster.create_namespace(), self.edge_with(path, value))

    def test_rules_detect_mistakes(self):
        for path, value, message in MISTAKES_FOR_RULES:
            with self.subTest(message):
                self.assertIn(message, "\n".join(rule_violations(self.edge_with(path, value))))
        objects = copy.deepcopy(self.deployments[SIDECAR])
        ManifestSet(objects).containers["application"]["lifecycle"]["preStop"]["sleep"]["seconds"] = 30
        self.assertIn("stops before the proxy has drained", "\n".join(rule_violations(objects)))

    def test_rules_detect_configuration_mistakes(self):
        text = read_text(EDGE, "oncegate.yaml")
        for old, new, message in (("schema: oncegate", "", "no store.schema"),
                                  ("upstreams:", "tracing: { otlp: http://collector:4318 }\nupstreams:", "reach"),
                                  ("routes:", "routes:\n  - { upstream: orders, authorize: { url: https://access/ } }",
                                   "reach")):
            with self.subTest(new):
                self.assertIn(old, text)
                objects = self.edge_with(["ConfigMap", "data", "oncegate.yaml"], text.replace(old, new))
                self.assertIn(message, "\n".join(rule_violations(objects)))

    def test_objects_are_consistent_and_configurations_are_valid(self):
        for name, objects in self.deployments.items():
            with self.subTest(name):
                self.assertEqual(rule_violations(objects), [])
                self.assertEqual(configuration_errors(objects), "")

    def test_deployments_use_different_schemas(self):
        schemas = [store_schema(ManifestSet(self.deployments[name])) for name in (*OVERLAYS, "chart")]
        self.assertCountEqual(schemas, set(schemas))

    def test_grace_period_covers_every_shipped_drain_timeout(self):
        for name in (EDGE, "chart"):
            manifests = ManifestSet(self.deployments[name])
            required = manifests.proxy["lifecycle"]["preStop"]["sleep"]["seconds"] + max(drain_timeouts().values()) + MARGIN_SECONDS
            self.assertGreaterEqual(manifests.pod["terminationGracePeriodSeconds"], required, name)

    def test_versions_match_the_project(self):
        for name in (*OVERLAYS, "chart"):
            images = {container["image"] for container in ManifestSet(self.deployments[name]).containers.values()}
            self.assertEqual(images, {f"oncegate:{project_version()}"}, name)
        chart = load_document(CHART, "Chart.yaml")
        self.assertEqual({chart["version"], chart["appVersion"]}, {project_version()})

    def test_manual_creates_the_required_secret(self):
        command = re.search(r"create secret generic oncegate\b.*?(?=\n\n|\n```)", read_text(MANUAL), re.S).group()
        self.assertEqual(set(re.findall(r"--from-literal=([\w-]+)=", command)), SECRETS)


class SchemaNames(unittest.TestCase):
    def schema(self, namespace, release, *options):
        objects = render(*options, namespace=namespace, release=release)
        self.assertEqual(configuration_errors(objects), "")
        return store_schema(ManifestSet(objects))

    def test_names_are_stable(self):
        # The chart derives the PostgreSQL schema name from the namespace and the Helm release. If the derivation
        # changed, an upgraded release would no longer find its records and would execute retried requests again.
        for namespace, release, expected in (
                ("team-a", "oncegate", "team_a__oncegate"), ("team-b", "oncegate", "team_b__oncegate"),
                ("team-b", "refunds", "team_b__refunds"), ("a--b", "c", "a__b__c"), ("pgx", "a", "pgx__a"),
                ("n" * 60, "r", "n" * 60 + "__r"), ("1team", "oncegate", "og_1team_oncegate_769a9576a9aeb29ce784")):
            with self.subTest(expected):
                self.assertEqual(self.schema(namespace, release), expected)

    def test_fallback_names_are_valid_and_distinct(self):
        releases = [("1team", "a-b"), ("1team-a", "b"), ("team", "a.b"), ("n" * 61, "a"), ("n" * 61, "b"),
                    ("n" * 63, "r" * 53), ("1" * 38, "a"), ("pg", "a"), ("pg-team", "a")]
        seen = set()
        for namespace, release in releases:
            with self.subTest(namespace=namespace, release=release):
                schema = self.schema(namespace, release)
                # PostgreSQL reserves the prefix pg_. A name containing "__" could collide with another release's.
                self.assertNotRegex(schema, "^pg_|__")
                self.assertNotIn(schema, seen)
                seen.add(schema)

    def test_ambiguous_name_requires_an_explicit_schema(self):
        with self.assertRaisesRegex(CommandError, "schema=a__b__c"):
            render(namespace="a", release="b--c")
        self.assertEqual(self.schema("a", "b--c", "--set=schema=a__b__c"), "a__b__c")
        render(values={"config": DEFAULT_CONFIG.replace("${ONCEGATE_SCHEMA}", "own")}, namespace="a", release="b--c")


class Values(unittest.TestCase):
    def test_numeric_annotation_can_be_installed(self):
        namespace = cluster.create_namespace()
        install(namespace, r"--set=podAnnotations.prometheus\.io/port=9901")
        template = cluster.get(namespace, "deployments")[0]["spec"]["template"]
        self.assertEqual(template["metadata"]["annotations"]["prometheus.io/port"], "9901")

    def test_string_fields_accept_numbers_and_booleans(self):
        for value, text in ((20261219, "20261219"), (0, "0"), (False, "false")):
            selector = {"matchLabels": {"weight": value},
                        "matchExpressions": [{"key": value, "operator": "In", "values": [value]}]}
            term = {"weight": 1, "podAffinityTerm": {"topologyKey": "zone", "labelSelector": selector}}
            values = {"image": {"repository": value, "tag": value}, "secretName": value,
                      "podAnnotations": {"weight": value}, "nodeSelector": {"weight": value},
                      "imagePullSecrets": [{"name": value}], "networkPolicy": {"monitoringNamespace": value},
                      "tolerations": [{"key": "a", "value": value, "effect": "NoExecute", "tolerationSeconds": 9}],
                      "affinity": {"podAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": [term]}}}
            # Helm reads a number as a float from a file and as an integer from --set.
            for options in ((), (f"--set=image.tag={text},secretName={text},nodeSelector.weight={text}",)):
                with self.subTest(text, options=options):
                    manifests = ManifestSet(render(*options, values=values, release="true"))
                    cluster.apply(cluster.create_namespace(), manifests.objects)
                    self.assertEqual(manifests.proxy["image"], f"{text}:{text}")
                    self.assertEqual(manifests.pod["nodeSelector"], {"weight": text})
                    self.assertIn({"secretName": text, "defaultMode": 0o440},
                                  [volume.get("secret") for volume in manifests.pod["volumes"]])

    def test_labels_and_annotations_can_be_added_to_a_release(self):
        namespace = cluster.create_namespace()
        install(namespace)
        install(namespace, values={
            "commonLabels": {"team": 20261219, "tier": "common", "app.kubernetes.io/name": "other"},
            "podLabels": {"tier": False, "app.kubernetes.io/instance": "other"}, "deploymentAnnotations": {"a": 1},
            "service": {"annotations": {"a": 2}}, "serviceAccount": {"annotations": {"a": 3}}})
        manifests = ManifestSet(cluster.get(namespace, "deploy,service,serviceaccount,configmap,hpa,pdb,networkpolicy"))
        self.assertEqual([item["metadata"]["labels"]["tier"] for item in manifests.objects], ["common"] * 7)
        for kind, value in (("Deployment", "1"), ("Service", "2"), ("ServiceAccount", "3")):
            self.assertEqual(manifests.one(kind)["metadata"]["annotations"]["a"], value)
        expected = {"team": "20261219", "tier": "false", **manifests.one("Service")["spec"]["selector"]}
        self.assertLessEqual(expected.items(), manifests.template["metadata"]["labels"].items())

    def test_environment_reaches_the_pod(self):
        namespace = cluster.create_namespace()
        secret = {"name": "TOKEN", "valueFrom": {"secretKeyRef": {"name": "a", "key": "b", "optional": True}}}
        sources = [{"configMapRef": {"name": "settings", "optional": False}}]
        install(namespace, values={"extraEnv": [{"name": "LIMIT", "value": 20261219}, secret], "extraEnvFrom": sources})
        container, = admitted_pod(namespace)["spec"]["containers"]
        self.assertEqual(container["env"][-2:], [{"name": "LIMIT", "value": "20261219"}, secret])
        self.assertEqual(container["envFrom"], sources)

    def test_security_contexts_are_merged_with_the_defaults(self):
        namespace = cluster.create_namespace()
        install(namespace, values={"podSecurityContext": {"runAsUser": None, "runAsGroup": None, "fsGroup": 1000660000},
                                   "securityContext": {"readOnlyRootFilesystem": False}})
        pod = admitted_pod(namespace)["spec"]
        self.assertEqual(pod["securityContext"],
                         {"runAsNonRoot": True, "fsGroup": 1000660000, "seccompProfile": {"type": "RuntimeDefault"}})
        self.assertEqual(pod["containers"][0]["securityContext"], {
            "allowPrivilegeEscalation": False, "readOnlyRootFilesystem": False, "capabilities": {"drop": ["ALL"]}})

    def test_additional_containers_reach_the_pod(self):
        namespace = cluster.create_namespace()
        values = manual_example("initContainers")
        extra = {"name": "agent", "image": "agent:1", "ports": [{"containerPort": 4318, "protocol": "TCP"}],
                 "securityContext": values["initContainers"][0]["securityContext"] | {"runAsUser": 1000660000}}
        install(namespace, values=values | {"extraContainers": [extra]})
        pod = admitted_pod(namespace)["spec"]
        # kubectl exec and kubectl logs use the first container by default.
        self.assertEqual([container["name"] for container in pod["containers"]], ["oncegate", "agent"])
        self.assertLessEqual(extra.items(), pod["containers"][1].items())
        self.assertLessEqual(values["initContainers"][0].items(), pod["initContainers"][0].items())

    def test_existing_account_priority_and_spread_constraints_reach_the_pod(self):
        namespace = cluster.create_namespace()
        cluster.run("kubectl", "create", "serviceaccount", "payments", "-n", namespace)
        cluster.run("kubectl", "create", "priorityclass", "high-priority", "--value=1000")
        values = manual_example("topologySpreadConstraints")
        zones, = values["topologySpreadConstraints"]
        racks = {"maxSkew": 2, "minDomains": 3, "topologyKey": "rack", "whenUnsatisfiable": "DoNotSchedule",
                 "labelSelector": {"matchLabels": {"team": "a"}}}
        install(namespace, values=values | {"topologySpreadConstraints": [zones, racks]})
        pod = admitted_pod(namespace)["spec"]
        self.assertEqual((pod["serviceAccountName"], pod["priority"]), ("payments", 1000))
        selector = cluster.get(namespace, "deployments")[0]["spec"]["selector"]
        self.assertEqual(pod["topologySpreadConstraints"], [zones | {"labelSelector": selector}, racks])

    def test_service_account_is_created_unless_disabled(self):
        for account, used, created in (({"name": "a"}, "a", ["a"]), ({"create": False, "name": "a"}, "a", []),
                                       ({"create": False}, "default", []), ({"create": None}, "oncegate", ["oncegate"]),
                                       (None, "oncegate", ["oncegate"])):
            with self.subTest(account):
                manifests = ManifestSet(render(values={"serviceAccount": account}))
                self.assertEqual(manifests.pod["serviceAccountName"], used)
                self.assertEqual([item["metadata"]["name"] for item in manifests.find_all("ServiceAccount")], created)

    def test_digest_replaces_the_tag(self):
        namespace, digest = cluster.create_namespace(), "sha256:" + "0123456789abcdef" * 4
        install(namespace, f"--set=image.tag=next,image.digest={digest}")
        self.assertEqual(admitted_pod(namespace)["spec"]["containers"][0]["image"], f"oncegate@{digest}")

    def test_long_name_is_shortened_to_a_dns_label(self):
        objects = render(values={"fullnameOverride": "a" * 62 + "-b"})
        self.assertEqual({item["metadata"]["name"] for item in objects}, {"a" * 62})

    def test_tls_port_requires_a_tls_listener(self):
        for listener in ("{ bind: 0.0.0.0:8443 }", "{ bind: 127.0.0.1:8443, tls: { certificate: a, private_key: b } }"):
            values = {"config": DEFAULT_CONFIG.replace("listeners:", f"listeners:\n    - {listener}")}
            with self.subTest(listener), self.assertRaisesRegex(CommandError, "must include a listener with tls"):
                render("--set=service.tlsPort=443", values=values)

    def test_tls_port_must_differ_from_the_cleartext_port(self):
        listener = "{ bind: 0.0.0.0:8443, tls: { certificate: a, private_key: b } }"
        values = {"config": DEFAULT_CONFIG.replace("listeners:", f"listeners:\n    - {listener}")}
        render("--set=service.tlsPort=443", values=values)
        with self.assertRaisesRegex(CommandError, "must differ from service.port"):
            render("--set=service.port=443,service.tlsPort=443", values=values)

    def test_strings_are_unchanged(self):
        annotations = {"json": '{"a": "<b>\\c"}', "lines": '"one"\ntwo\n', "empty": "", "version": "1.10"}
        metadata = ManifestSet(render(values={"podAnnotations": annotations})).template["metadata"]
        self.assertLessEqual(annotations.items(), metadata["annotations"].items())

    def test_unknown_and_invalid_values_are_rejected(self):
        for setting in ("replicaCount=7", "image.version=1", "autoscaling.min=1", "service.ports=1", "replicas=-1",
                        "networkPolicy.enable=false", "resources.limit.cpu=1", "service.port=65536", "service.type=x",
                        "autoscaling.enabled=no", "autoscaling.minReplicas=11", "image.pullPolicy=x", "secretName=",
                        "schema=1team", "schema=Team", "schema=pg_a", "schema=" + "s" * 64, "podAnnotations.a.b=c",
                        "service.tlsPort=0", "serviceAccount.nmae=a", "extraVolumes.name=a", "podLabels.a.b=c",
                        "extraEnv[0].name=ONCEGATE_SCHEMA", "podSecurityContext=null", "securityContext=null",
                        "image.digest=sha256:abc", "fullnameOverride=A.b", "serviceAccount.create=no",
                        "extraContainers[0].name=oncegate", "initContainers[0].image=a", "priorityClassName.a=b",
                        "topologySpreadConstraints.maxSkew=1"):
            with self.subTest(setting), self.assertRaisesRegex(CommandError, re.match(r"\w+", setting).group()):
                render("--set", setting)

    def test_invalid_yaml_is_rejected(self):
        with self.assertRaisesRegex(CommandError, "config is not valid YAML"):
            render(values={"config": DEFAULT_CONFIG.replace("threads: 2", "timeouts: { drain: ${DRAIN} }")})

    def test_values_of_a_parent_chart_are_accepted(self):
        render("--set=global.region=eu,enabled=true")

    def test_grace_period_must_exceed_the_shutdown_time(self):
        for timeouts, drain in (("{ drain: 30s }", 30), ("{} # drain: 1h", 65), ("{ drain: 0s }", 0),
                                ('{ "drain": "2m" }', 120), ("\n    drain: 1h", 3600), ("{ drain: 1d }", 86400),
                                ("{ drain: 1500ms }", 2), ("{ drain: 090s }", 90), ("{ head: &t 9s, drain: *t }", 9),
                                ("\n    drain: ${DRAIN:-90s}", 90), ("{ drain: '${DRAIN:-90s}' } # drain: 1h", 90)):
            values = {"config": DEFAULT_CONFIG.replace("threads: 2", f"timeouts: {timeouts}")}
            with self.subTest(timeouts):
                render(f"--set=terminationGracePeriodSeconds={drain + 6}", values=values)
                with self.assertRaisesRegex(CommandError, f"GracePeriodSeconds must be greater than {drain + 5}"):
                    render(f"--set=terminationGracePeriodSeconds={drain + 5}", values=values)

    def test_grace_period_must_cover_the_response_timeouts(self):
        for line in ('servers: ["http://app:9000"]', "match: { path: /** }"):
            values = {"config": DEFAULT_CONFIG.replace(line, line + "\n    timeouts: { response: 2m }")}
            with self.subTest(line), self.assertRaisesRegex(CommandError, "must be greater than 130"):
                render(values=values)

    def test_grace_period_must_cover_a_timeout_from_the_environment(self):
        config = DEFAULT_CONFIG.replace("threads: 2", "timeouts: { drain: '${DRAIN:-30s}' }")
        with self.assertRaisesRegex(CommandError, "must be greater than 125"):
            render(values={"config": config, "extraEnv": [{"name": "DRAIN", "value": "2m"}]})


class MountedCertificates(TlsCase):
    """Installs the manual's TLS example, and runs the program with the files and variables of the admitted pod.

    The cluster has no nodes, so the mount paths are moved into a temporary directory, and the ports to loopback."""

    def setUp(self):
        super().setUp()
        self.namespace = cluster.create_namespace()
        self.postgres = Postgres([*NO_FSYNC, "ssl=on"])
        self.addCleanup(self.postgres.remove)
        self.database_ca = CertificateAuthority(self.directory, "database-ca")
        for name, path in zip(("server.crt", "server.key"), self.database_ca.issue("database", "IP:127.0.0.1")):
            self.postgres.write(name, Path(path).read_text())
        self.postgres.allow("hostssl all app all trust")
        self.postgres.start().sql("postgres", "CREATE ROLE app LOGIN")
        self.application = self.upstream()

    def install_example(self, trusted_ca):
        for secret in (("tls", "api-tls", f"--cert={self.certificate}", f"--key={self.key}"),
                       ("generic", "database-ca", f"--from-file=ca.crt={trusted_ca.certificate}"),
                       ("generic", "oncegate", "--from-literal=admin-token=0123456789abcdef",
                        f"--from-literal=store-url={self.postgres.new_database('app')}")):
            cluster.run("kubectl", "create", "secret", *secret, "-n", self.namespace)
        config = yaml.safe_load(DEFAULT_CONFIG.replace("app:9000", f"127.0.0.1:{self.application.port}"))
        config["server"] |= manual_example("private_key")["server"]
        install(self.namespace, values=manual_example("extraVolumes") | {"config": yaml.safe_dump(config)})

    def relocate(self, text):
        return text.replace("/run/", f"{self.directory}/run/")

    def write_secrets(self, pod):
        secrets = {item["metadata"]["name"]: item["data"] for item in cluster.get(self.namespace, "secrets")}
        mounts = {mount["name"]: mount["mountPath"] for mount in pod["containers"][0]["volumeMounts"]}
        for volume in pod["volumes"]:
            if secret := volume.get("secret"):
                folder = Path(self.directory + mounts[volume["name"]])
                folder.mkdir(parents=True)
                for name, content in secrets[secret["secretName"]].items():
                    (folder / name).write_bytes(base64.b64decode(content))
                    (folder / name).chmod(secret["defaultMode"])

    def start_pod(self, until):
        """Returns the proxy, and the local port for each port of the Service that the network policy admits."""
        self.write_secrets(admitted_pod(self.namespace)["spec"])
        manifests = ManifestSet(cluster.get(self.namespace, "deployments,configmaps,services,networkpolicies"))
        config = self.relocate(json.dumps(manifests.configuration))
        local = {name: free_port() for name in manifests.ports}
        for name, port in manifests.ports.items():
            config = config.replace(f"0.0.0.0:{port}", f"127.0.0.1:{local[name]}")
        environment = {name: self.relocate(value) for name, value in manifests.environment.items()}
        admitted = {port["port"] for port in manifests.one("NetworkPolicy")["spec"]["ingress"][0]["ports"]}
        ports = {port["port"]: local[port["targetPort"]] for port in manifests.one("Service")["spec"]["ports"]
                 if port["targetPort"] in admitted}
        return self.proxy(json.loads(config), until=until, environment=environment), ports

    def test_request_over_tls_is_recorded_and_replayed(self):
        self.install_example(self.database_ca)
        _, ports = self.start_pod("ready")
        first, retry = (self.curl(ports[443], "-i", "-H", "Idempotency-Key: k", "-d", "a=1") for _ in range(2))
        self.assertIn(b"HTTP/1.1 201", first)
        self.assertIn(b"Idempotent-Replayed: true", retry)
        self.assertEqual(self.application.hits(), 1)

    def test_database_with_another_ca_is_refused(self):
        self.install_example(self.authority)
        proxy, _ = self.start_pod("alive")
        proxy.assert_logged("certificate verify failed")
        self.assertEqual(proxy.admin("/readyz").status, 503)


class Releases(unittest.TestCase):
    def setUp(self):
        self.namespace = cluster.create_namespace()

    def deployment(self):
        return cluster.get(self.namespace, "deployments")[0]

    def replicas(self):
        return self.deployment()["spec"]["replicas"]

    def test_lint_package_install_upgrade_rollback_and_uninstall(self):
        cluster.run("helm", "lint", "--strict", CHART)
        with tempfile.TemporaryDirectory() as directory:
            cluster.run("helm", "package", CHART, "-d", directory)
            install(self.namespace, chart=f"{directory}/oncegate-{project_version()}.tgz")
        cluster.wait_until(lambda: self.replicas() == 2, "the autoscaler applies minReplicas")
        original = self.deployment()["spec"]
        install(self.namespace, "--set=image.tag=next")
        self.assertNotEqual(self.deployment()["spec"], original)
        cluster.run("helm", "rollback", "oncegate", "-n", self.namespace)
        self.assertEqual(self.deployment()["spec"], original)
        cluster.run("helm", "uninstall", "oncegate", "-n", self.namespace)
        self.assertEqual(cluster.get(self.namespace, "deployments"), [])

    def test_renaming_the_objects_keeps_the_schema(self):
        kinds = "deploy,service,serviceaccount,configmap,hpa,pdb,networkpolicy"
        for name, values in (("oncegate", {}), ("gateway", {"fullnameOverride": "gateway"})):
            install(self.namespace, values=values)
            manifests = ManifestSet(cluster.get(self.namespace, kinds))
            self.assertEqual([item["metadata"]["name"] for item in manifests.objects], [name] * 7)
            self.assertEqual(store_schema(manifests), f"{self.namespace.replace('-', '_')}__oncegate")
            notes = cluster.run("helm", "get", "notes", "oncegate", "-n", self.namespace)
            self.assertIn(f"http://{name}.", notes)

    def test_upgrade_from_the_manual_restores_the_configuration_if_no_pod_becomes_ready(self):
        def configuration():
            return cluster.run("kubectl", "get", "configmap", "oncegate", "-n", self.namespace, "-o",
                               r"jsonpath={.data.oncegate\.yaml}")

        install(self.namespace)
        original = configuration()
        self.assertIn("routes:", original)
        command, = (command for command in read_commands(MANUAL) if command.startswith("helm upgrade"))
        with tempfile.NamedTemporaryFile("w") as file:
            print(original + "\nlog: { level: invalid }", file=file, flush=True)
            with self.assertRaisesRegex(CommandError, "roll"):
                cluster.run(*command.replace("=oncegate.yaml", f"={file.name}").split(), "-n", self.namespace,
                            "--timeout=3s")
        self.assertEqual(configuration(), original)

    def test_command_in_the_notes_reads_the_log_of_the_new_pod(self):
        def new_pods():
            return [pod["metadata"]["name"] for pod in cluster.get(self.namespace, "pods")
                    if pod["spec"]["containers"][0]["image"] == "oncegate:new"]

        install(self.namespace, "--set=autoscaling.enabled=false,replicas=2")
        cluster.wait_until(lambda: len(cluster.get(self.namespace, "pods")) == 2, "the old pods exist")
        let_time_pass(1, "the next pod has a later creation time, which is in seconds")
        install(self.namespace, "--set=autoscaling.enabled=false,replicas=2,image.tag=new")
        name, = cluster.wait_until(new_pods, "the new pod exists")
        command = re.search(r'kubectl .*"', cluster.run("helm", "get", "notes", "oncegate", "-n", self.namespace), re.S)[0]
        # The cluster has no node, so the log is empty. The verbose output has the request for it.
        self.assertIn(f"/pods/{name}/log?container=oncegate", cluster.run("sh", "-c", f"{command} -v=6 2>&1"))

    def test_rolling_update_doubles_the_pods_while_the_old_ones_drain(self):
        def make_ready(tag):
            pods = [pod for pod in cluster.get(self.namespace, "pods")
                    if pod["spec"]["containers"][0]["image"] == f"oncegate:{tag}"]
            for name in (pod["metadata"]["name"] for pod in pods if "nodeName" not in pod["spec"]):
                # A deleted pod that is bound to a node remains until the kubelet reports its end.
                binding = {"apiVersion": "v1", "kind": "Binding", "metadata": {"name": name}, "target": {"name": "a"}}
                cluster.run("kubectl", "create", "-n", self.namespace, "-f", "-", stdin=json.dumps(binding))
                cluster.run("kubectl", "patch", "pod", name, "-n", self.namespace, "--subresource=status", "-p",
                            json.dumps({"status": {"conditions": [{"type": "Ready", "status": "True"}]}}))
            return len(pods) == 4

        for tag in ("old", "new"):
            install(self.namespace, f"--set=autoscaling.enabled=false,replicas=4,image.tag={tag}")
            cluster.wait_until(lambda: make_ready(tag), f"the {tag} pods are ready")
        cluster.run("kubectl", "rollout", "status", "deployment/oncegate", "-n", self.namespace)
        self.assertEqual(len(cluster.get(self.namespace, "pods")), 2 * 4)

    def check_switch_to_autoscaling(self, option):
        # An upgrade must not reset the replica count. The test uses a count above minReplicas, because otherwise the
        # autoscaler would restore the count and hide the reset.
        install(self.namespace, option, "--set=autoscaling.enabled=false,replicas=3")
        for _ in range(2):
            install(self.namespace, option)
            self.assertEqual(self.replicas(), 3)
        install(self.namespace, option, "--set=autoscaling.minReplicas=4")
        cluster.wait_until(lambda: self.replicas() == 4, "the autoscaler applies minReplicas")
        for _ in range(2):
            install(self.namespace, option)
            self.assertEqual(self.replicas(), 4)

    def test_enabling_autoscaling_keeps_replicas_with_client_side_apply(self):
        self.check_switch_to_autoscaling("--server-side=false")

    def test_enabling_autoscaling_keeps_replicas_with_server_side_apply(self):
        self.check_switch_to_autoscaling("--server-side=true")
        manifest = parse_documents(cluster.run("helm", "get", "manifest", "oncegate", "-n", self.namespace))
        self.assertNotIn("replicas", ManifestSet(manifest).workload["spec"])
        with self.assertRaisesRegex(CommandError, "conflict"):
            install(self.namespace, "--set=autoscaling.enabled=false,replicas=3")
        install(self.namespace, "--set=autoscaling.enabled=false,replicas=3", "--force-conflicts")
        self.assertEqual(self.replicas(), 3)

    def test_enabling_autoscaling_keeps_replicas_with_another_name(self):
        self.check_switch_to_autoscaling("--set=fullnameOverride=gateway")
        manifest = parse_documents(cluster.run("helm", "get", "manifest", "oncegate", "-n", self.namespace))
        self.assertNotIn("replicas", ManifestSet(manifest).workload["spec"])

    def test_enabling_autoscaling_starts_a_release_with_no_replicas(self):
        install(self.namespace, "--set=autoscaling.enabled=false,replicas=0")
        install(self.namespace)
        self.assertEqual(self.replicas(), 2)


class CustomConfiguration(unittest.TestCase):
    def setUp(self):
        self.edge = load_document("config/edge.yaml")
        self.documented = manual_example("url_file")
        self.valid = self.edge | self.documented | {"server": self.edge["server"] | self.documented["server"]}

    @staticmethod
    def render_with(configuration):
        with tempfile.NamedTemporaryFile("w") as file:
            yaml.safe_dump(configuration, file)
            file.flush()
            return render(f"--set-file=config={file.name}")

    def test_manual_lists_the_settings_that_edge_yaml_needs(self):
        with self.assertRaisesRegex(CommandError, "admin.bind must be"):
            self.render_with(self.edge)
        self.assertEqual(rule_violations(self.render_with(self.valid)), [])

    def test_each_setting_is_required(self):
        for section, key, value in (("server", "listeners", [{"bind": "127.0.0.1:8080"}]),
                                    ("admin", "bind", "127.0.0.1:9901"), ("admin", "bind", "0.0.0.0:9902"),
                                    ("store", "url_file", None), ("store", "schema", None)):
            changed = {name: content for name, content in (self.valid[section] | {key: value}).items() if content}
            with self.subTest(section, key=key), self.assertRaisesRegex(CommandError, rf"{section}\.{key}"):
                self.render_with(self.valid | {section: changed})

    def test_every_wildcard_address_is_accepted(self):
        for address in ("0.0.0.0", "[::]", "*", ""):
            self.valid["server"]["listeners"] = [{"bind": f"{address}:8080"}]
            self.valid["admin"]["bind"] = f"{address}:9901"
            self.render_with(self.valid)
