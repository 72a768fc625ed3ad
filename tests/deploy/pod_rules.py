"""What must hold between the objects of one deployment to Kubernetes, and with the configuration in them. Each rule yields sentences."""

import re
from urllib.parse import urlsplit

from documents import documents_in, seconds, size_bytes

SECRETS = {"admin-token", "store-url"}  # what deploy/docs/kubernetes.md has people make
PROXY = "oncegate"
INSTANCE = "app.kubernetes.io/instance"


class Deployed:
    """The objects of one deployment, found by kind."""

    def __init__(self, objects):
        self.objects = objects
        self.workload = self.one("Deployment")
        self.template = self.workload["spec"]["template"]
        self.pod = self.template["spec"]
        self.containers = {container["name"]: container for container in self.pod["containers"]}
        self.proxy = self.containers[PROXY]
        self.ports = {port["name"]: port["containerPort"] for port in self.proxy["ports"]}
        self.configuration = documents_in(self.one("ConfigMap")["data"]["oncegate.yaml"])[0]
        self.environment = {variable["name"]: variable["value"] for variable in self.proxy.get("env", ())}

    def every(self, kind):
        return [item for item in self.objects if item["kind"] == kind]

    def one(self, kind):
        found = self.every(kind)
        assert len(found) == 1, f"{len(found)} objects of kind {kind}"
        return found[0]


def faults_of(objects):
    deployed = Deployed(objects)
    return [fault for rule in RULES for fault in rule(deployed)]


def selectors(deployed):
    labels = deployed.template["metadata"]["labels"].items()
    chosen = {"Deployment": lambda spec: spec["selector"]["matchLabels"], "Service": lambda spec: spec["selector"],
              "PodDisruptionBudget": lambda spec: spec["selector"]["matchLabels"],
              "NetworkPolicy": lambda spec: spec["podSelector"]["matchLabels"]}
    for kind, selector in chosen.items():
        for item in deployed.every(kind):
            if not selector(item["spec"]) or not selector(item["spec"]).items() <= labels:
                yield f"{kind}: its selector does not choose the pods"
            if INSTANCE not in selector(item["spec"]):
                yield f"{kind}: its selector chooses the pods of others in the namespace, too"


def schema(deployed):
    """Whoever uses the same schema of the same database has the same keys."""
    if not schema_of(deployed):
        yield "configuration: no store.schema, so its keys are those of everybody who wrote none"


def schema_of(deployed):
    return re.sub(r"\$\{(\w+)\}", lambda name: deployed.environment[name.group(1)], deployed.configuration["store"].get("schema", ""))


def references(deployed):
    workload, pod = deployed.workload, deployed.pod
    for scaler in deployed.every("HorizontalPodAutoscaler"):
        target = scaler["spec"]["scaleTargetRef"]
        if (target["apiVersion"], target["kind"], target["name"]) != (workload["apiVersion"], "Deployment", workload["metadata"]["name"]):
            yield "HorizontalPodAutoscaler: scales nothing that is there"
        if "replicas" in workload["spec"]:
            yield "Deployment: replicas would be set back at every apply, the autoscaler decides"
    if pod["serviceAccountName"] != deployed.one("ServiceAccount")["metadata"]["name"]:
        yield "Deployment: no such service account"
    volumes = {volume["name"]: volume for volume in pod["volumes"]}
    mounted = {mount["name"] for container in deployed.containers.values() for mount in container.get("volumeMounts", ())}
    if mounted != set(volumes):
        yield f"Deployment: volumes {sorted(volumes)}, mounted {sorted(mounted)}"
    maps = {volume["configMap"]["name"] for volume in volumes.values() if "configMap" in volume}
    if maps != {deployed.one("ConfigMap")["metadata"]["name"]}:
        yield f"Deployment: no such ConfigMap among {maps}"


def files(deployed):
    """What the program is told to read lies where the volumes are mounted."""
    mounts = {mount["name"]: mount["mountPath"] for mount in deployed.proxy["volumeMounts"]}
    by_kind = {kind: mounts.get(volume["name"]) for volume in deployed.pod["volumes"] for kind in volume if kind != "name"}
    if deployed.proxy["args"] != ["serve", "-c", f"{by_kind['configMap']}/oncegate.yaml"]:
        yield "Deployment: the program is not given the ConfigMap's file"
    named = {deployed.configuration["admin"]["token_file"], deployed.configuration["store"]["url_file"]}
    if named != {f"{by_kind['secret']}/{key}" for key in SECRETS}:
        yield f"configuration: {sorted(named)} are not the files of the Secret"


def ports(deployed):
    configuration, known = deployed.configuration, {**deployed.ports, **{number: number for number in deployed.ports.values()}}
    bound = [listener["bind"] for listener in configuration["server"]["listeners"]]
    if bound != [f"0.0.0.0:{deployed.ports['http']}"]:
        yield f"configuration: listens on {bound}, the container's port is {deployed.ports['http']}"
    if configuration["admin"]["bind"] != f"0.0.0.0:{deployed.ports['admin']}":
        yield "configuration: the admin listener is not on the container's admin port"
    asked = [probe["httpGet"]["port"] for container in deployed.containers.values() for name, probe in container.items()
             if name.endswith("Probe")]
    asked += [port["targetPort"] for service in deployed.every("Service") for port in service["spec"]["ports"]]
    for policy in deployed.every("NetworkPolicy"):
        asked += [port["port"] for rule in policy["spec"]["ingress"] for port in rule["ports"]]
    for port in asked:
        if port not in known:
            yield f"nothing listens on port {port}"
    if any(port["targetPort"] == "admin" for service in deployed.every("Service") for port in service["spec"]["ports"]):
        yield "Service: the admin listener is offered to clients"


def ways_out(deployed):
    """Where who may be reached is limited, everybody whom the configuration names must be."""
    configuration = deployed.configuration
    urls = [server for upstream in configuration["upstreams"].values() for server in upstream["servers"]]
    urls += [route["authorize"]["url"] for route in configuration["routes"] if "authorize" in route]
    urls += [configuration["tracing"]["otlp"]] if "tracing" in configuration else []
    named = {urlsplit(url).port or {"http": 80, "https": 443}[urlsplit(url).scheme] for url in urls}
    for policy in deployed.every("NetworkPolicy"):
        if "Egress" in policy["spec"]["policyTypes"]:
            allowed = {port["port"] for rule in policy["spec"]["egress"] for port in rule["ports"]}
            if not {53, 5432, *named} <= allowed:
                yield f"NetworkPolicy: lets the proxy reach {sorted(allowed)} only"


def grace(deployed):
    """A pod's containers are told to end at once: the proxy must have its drain, and what it talks to must live as long."""
    pause = deployed.proxy["lifecycle"]["preStop"]["sleep"]["seconds"]
    needed = pause + seconds(deployed.configuration["server"]["timeouts"]["drain"])
    if deployed.pod["terminationGracePeriodSeconds"] < needed + 5:
        yield f"Deployment: terminationGracePeriodSeconds is too short for {needed} s"
    for name, container in deployed.containers.items():
        if name != PROXY and container["lifecycle"]["preStop"]["sleep"]["seconds"] < needed:
            yield f"Deployment: {name} ends before the proxy has drained"


def hardening(deployed):
    """Checks the settings that the `restricted` Pod Security Standard does not require."""
    context = deployed.pod["securityContext"]
    if not context.get("runAsUser") or context.get("seccompProfile") != {"type": "RuntimeDefault"}:
        yield "Deployment: the pod must set a user ID and the default seccomp profile"
    if deployed.pod.get("automountServiceAccountToken") is not False:
        yield "Deployment: the pod mounts a service account token"
    for name, container in deployed.containers.items():
        context = container.get("securityContext", {})
        if not context.get("readOnlyRootFilesystem") or context.get("capabilities", {}).get("add"):
            yield f"Deployment: {name} is not hardened"


def memory(deployed):
    """Half of the container's memory for the bodies of all requests under way."""
    limits = deployed.configuration["server"]["limits"]
    bodies = limits["in_flight"] * size_bytes(limits["memory_body"])
    if bodies > size_bytes(deployed.proxy["resources"]["limits"]["memory"]) / 2:
        yield f"configuration: bodies may take {bodies >> 20} MiB, more than half of the container's memory"


RULES = (selectors, schema, references, files, ports, ways_out, grace, hardening, memory)
