"""Consistency rules for a deployment's Kubernetes objects and proxy configuration. Each rule yields error messages."""

import re
from urllib.parse import urlsplit

from tests.deploy.documents import parse_documents
from tests.deploy.drain import drain_seconds

# The Secret keys that deploy/docs/how-to/kubernetes.md documents.
SECRETS = {"admin-token", "metrics-token", "store-url"}
PROXY = "oncegate"
INSTANCE = "app.kubernetes.io/instance"


class ManifestSet:
    """The Kubernetes objects of one deployment, with lookup by kind."""

    def __init__(self, objects):
        self.objects = objects
        self.workload = self.one("Deployment")
        self.template = self.workload["spec"]["template"]
        self.pod = self.template["spec"]
        self.containers = {container["name"]: container for container in self.pod["containers"]}
        self.proxy = self.containers[PROXY]
        self.ports = {port["name"]: port["containerPort"] for port in self.proxy["ports"]}
        self.configuration = parse_documents(self.one("ConfigMap")["data"]["oncegate.yaml"])[0]
        self.environment = {variable["name"]: variable.get("value") for variable in self.proxy.get("env", ())}

    def find_all(self, kind):
        return [item for item in self.objects if item["kind"] == kind]

    def one(self, kind):
        matches = self.find_all(kind)
        assert len(matches) == 1, f"expected one {kind}, found {len(matches)}"
        return matches[0]


def rule_violations(objects):
    manifests = ManifestSet(objects)
    return [error for rule in RULES for error in rule(manifests)]


def selectors(manifests):
    labels = manifests.template["metadata"]["labels"].items()
    selector_by_kind = {"Deployment": lambda spec: spec["selector"]["matchLabels"], "Service": lambda spec: spec["selector"],
              "PodDisruptionBudget": lambda spec: spec["selector"]["matchLabels"],
              "NetworkPolicy": lambda spec: spec["podSelector"]["matchLabels"]}
    for kind, selector in selector_by_kind.items():
        for item in manifests.find_all(kind):
            if not selector(item["spec"]) or not selector(item["spec"]).items() <= labels:
                yield f"{kind}: the selector does not match the pods"
            if INSTANCE not in selector(item["spec"]):
                yield f"{kind}: the selector also matches pods of other deployments"


def schema(manifests):
    if not store_schema(manifests):
        yield "configuration: no store.schema is set, so keys are shared with all deployments that use the default"


def store_schema(manifests):
    return re.sub(r"\$\{(\w+)\}", lambda name: manifests.environment[name.group(1)], manifests.configuration["store"].get("schema", ""))


def references(manifests):
    workload, pod = manifests.workload, manifests.pod
    for scaler in manifests.find_all("HorizontalPodAutoscaler"):
        target = scaler["spec"]["scaleTargetRef"]
        if (target["apiVersion"], target["kind"], target["name"]) != (workload["apiVersion"], "Deployment", workload["metadata"]["name"]):
            yield "HorizontalPodAutoscaler: the scale target does not exist"
        if "replicas" in workload["spec"]:
            yield "Deployment: replicas must be omitted, or each apply overrides the autoscaler"
    if pod["serviceAccountName"] != manifests.one("ServiceAccount")["metadata"]["name"]:
        yield "Deployment: no such service account"
    volumes = {volume["name"]: volume for volume in pod["volumes"]}
    mounted = {mount["name"] for container in manifests.containers.values() for mount in container.get("volumeMounts", ())}
    if mounted != set(volumes):
        yield f"Deployment: the volumes are {sorted(volumes)}, but {sorted(mounted)} are mounted"
    maps = {volume["configMap"]["name"] for volume in volumes.values() if "configMap" in volume}
    if maps != {manifests.one("ConfigMap")["metadata"]["name"]}:
        yield f"Deployment: the mounted ConfigMaps {maps} do not match the generated ConfigMap"


def files(manifests):
    """Checks that the configuration and secret paths match the volume mounts."""
    mounts = {mount["name"]: mount["mountPath"] for mount in manifests.proxy["volumeMounts"]}
    by_kind = {kind: mounts.get(volume["name"]) for volume in manifests.pod["volumes"] for kind in volume if kind != "name"}
    if manifests.proxy["args"] != ["serve", "-c", f"{by_kind['configMap']}/oncegate.yaml"]:
        yield "Deployment: args must refer to the ConfigMap's file"
    configured = {manifests.configuration["admin"]["token_file"], manifests.configuration["store"]["url_file"]}
    tokens = manifests.configuration["admin"].get("tokens", {}).values()
    if any(token["role"] != "metrics" for token in tokens):
        yield "configuration: Prometheus must have only the role metrics"
    configured |= {token["file"] for token in tokens}
    if configured != {f"{by_kind['secret']}/{key}" for key in SECRETS}:
        yield f"configuration: {sorted(configured)} are not the files of the Secret"
    if manifests.environment.get("ONCEGATE_TOKEN_FILE") != manifests.configuration["admin"]["token_file"]:
        yield "Deployment: ONCEGATE_TOKEN_FILE must name the admin token, or `oncegate keys` fails in the container"


def ports(manifests):
    configuration, container_ports = manifests.configuration, {**manifests.ports, **{number: number for number in manifests.ports.values()}}
    bound = [listener["bind"] for listener in configuration["server"]["listeners"]]
    if bound != [f"0.0.0.0:{manifests.ports['http']}"]:
        yield f"configuration: the proxy listens on {bound}, but the container port is {manifests.ports['http']}"
    if configuration["admin"]["bind"] != f"0.0.0.0:{manifests.ports['admin']}":
        yield "configuration: the admin listener is not on the container's admin port"
    referenced = [probe["httpGet"]["port"] for container in manifests.containers.values() for name, probe in container.items()
             if name.endswith("Probe")]
    referenced += [port["targetPort"] for service in manifests.find_all("Service") for port in service["spec"]["ports"]]
    for policy in manifests.find_all("NetworkPolicy"):
        referenced += [port["port"] for rule in policy["spec"]["ingress"] for port in rule["ports"]]
    for port in referenced:
        if port not in container_ports:
            yield f"nothing listens on port {port}"
    if any(port["targetPort"] == "admin" for service in manifests.find_all("Service") for port in service["spec"]["ports"]):
        yield "Service: the admin port is exposed to clients"


def egress(manifests):
    """Checks that an egress policy allows DNS, PostgreSQL and every destination in the configuration."""
    configuration = manifests.configuration
    urls = [server for upstream in configuration["upstreams"].values() for server in upstream["servers"]]
    urls += [route["authorize"]["url"] for route in configuration["routes"] if "authorize" in route]
    urls += [configuration["tracing"]["otlp"]] if "tracing" in configuration else []
    configured = {urlsplit(url).port or {"http": 80, "https": 443}[urlsplit(url).scheme] for url in urls}
    for policy in manifests.find_all("NetworkPolicy"):
        if "Egress" in policy["spec"]["policyTypes"]:
            allowed = {port["port"] for rule in policy["spec"]["egress"] for port in rule["ports"]}
            if not {53, 5432, *configured} <= allowed:
                yield f"NetworkPolicy: the proxy cannot reach all destinations; the allowed ports are {sorted(allowed)}"


def grace_period(manifests):
    """Checks that the grace period covers the drain, and that the other containers keep running until it ends."""
    delay = manifests.proxy["lifecycle"]["preStop"]["sleep"]["seconds"]
    required = delay + drain_seconds(manifests.configuration)
    if manifests.pod["terminationGracePeriodSeconds"] < required + 5:
        yield f"Deployment: terminationGracePeriodSeconds is too short for {required} s"
    for name, container in manifests.containers.items():
        if name != PROXY and container["lifecycle"]["preStop"]["sleep"]["seconds"] < required:
            yield f"Deployment: {name} stops before the proxy has drained"


def hardening(manifests):
    """Checks the settings that the `restricted` Pod Security Standard does not require."""
    context = manifests.pod["securityContext"]
    if not context.get("runAsUser") or context.get("seccompProfile") != {"type": "RuntimeDefault"}:
        yield "Deployment: the pod must set a user ID and the default seccomp profile"
    if manifests.pod.get("automountServiceAccountToken") is not False:
        yield "Deployment: the pod mounts a service account token"
    for name, container in manifests.containers.items():
        context = container.get("securityContext", {})
        if not context.get("readOnlyRootFilesystem") or context.get("capabilities", {}).get("add"):
            yield f"Deployment: {name} is not hardened"


def memory(manifests):
    """Checks that the proxy can derive its memory budget from a limit, and that no files count towards that limit."""
    if "memory" not in manifests.proxy["resources"].get("limits", {}):
        yield "Deployment: the proxy has no memory limit"
    for volume in manifests.pod["volumes"]:
        if volume.get("emptyDir", {}).get("medium") == "Memory":
            yield f"Deployment: the files in volume {volume['name']} use memory outside the budget"


def database_connections(manifests):
    """Checks that a rolling update at the largest scale fits within PostgreSQL's default connection limit."""
    scalers = manifests.find_all("HorizontalPodAutoscaler")
    replicas = scalers[0]["spec"]["maxReplicas"] if scalers else manifests.workload["spec"]["replicas"]
    required = 2 * replicas * ((manifests.configuration["store"].get("connections") or 8) + 2)
    if required > 100 - 3:  # max_connections - superuser_reserved_connections
        yield f"Deployment: a rolling update needs {required} database connections"


RULES = (selectors, schema, references, files, ports, egress, grace_period, hardening, memory, database_connections)
