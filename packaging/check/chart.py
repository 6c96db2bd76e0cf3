"""Installs and upgrades the chart at a real API server, and then runs the nodes of those releases."""

import json
import re
import shutil
import socket
from pathlib import Path
from typing import Any

from api_server import api_server
from containers import IPV6_PREFIX, Engine, Spec
from release import NAMESPACE, Release, claim_of
from support import PACKAGING, ROOT, SERVICES, User, get, rejected, retry, run, step

CHART = PACKAGING / "helm"
SERVICE = f"headwater.{NAMESPACE}.svc"
Values = dict[str, object]

# Neither Helm, YAML, Kubernetes nor the properties file may interpret it.
ODD_TEXT = 'a "b" \\c #d: {{ .e }} $(POD) <é>\nnode.id=9'
HOSTS = [f"kafka-{ordinal}.example" for ordinal in range(4)]
GROWN: Values = {
    "replicas": 4,
    "ipv6": True,
    "podLabels": {"azure.workload.identity/use": "true", "app.kubernetes.io/name": "other"},
    "config": {"log.retention.bytes": 1 << 40, "broker.rack": ODD_TEXT},
    "external": {"type": "LoadBalancer", "nodes": [{"host": host} for host in HOSTS]},
    "metrics": {"serviceMonitor": {"enabled": True, "labels": {"release": "true"}, "loginSecret": "prometheus"}},
}
OWN_SECRETS: Values = {
    "admin": {"secret": "own-admin"},
    "tls": {"secret": "own-tls", "combined": False},
    "without": ["rest"],
}
NODE_PORTS: Values = {
    "external": {
        "type": "NodePort",
        "nodes": [{"host": "192.0.2.1", "port": 30092 + ordinal, "annotations": {"a": "1"}} for ordinal in range(3)],
        "annotations": {"b": ODD_TEXT},
    },
    "spread": "zones",
    "image": {"tag": "1.10", "pullSecrets": ["123"]},
    "storage": {"className": "true"},
    "podAnnotations": {"odd": ODD_TEXT},
    "nodeSelector": {"disk": "true"},
    "tolerations": [{"key": "kafka", "operator": "Exists"}],
    "priorityClassName": "high",
    "serviceAccountName": "123",
    "extraEnv": [{"name": "ODD", "value": ODD_TEXT}],
    "extraVolumes": [{"name": "more", "secret": {"secretName": "more"}}],
    "extraVolumeMounts": [{"name": "more", "mountPath": "/more"}],
}
ALONE: Values = {"replicas": 1, "clusterDomain": "cluster.example", "racks": ["east"], "mtls": {"caSecret": "clients-ca"}}
APART: Values = ALONE | {"replicas": 3, "racks": ["east", "west", "north"], "separateServices": {"enabled": True}}
SIDECAR = {
    "name": "sidecar",
    "image": "agent",
    "securityContext": {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}},
    "volumeMounts": [{"name": "data", "mountPath": "/data", "readOnly": True}],
}
SHOP, PROMETHEUS = ([{"podSelector": {"matchLabels": {"app": name}}}] for name in ["shop", "prometheus"])
EXTRAS: Values = {
    "extraContainers": [SIDECAR],
    "networkPolicy": {"enabled": True, "clients": SHOP, "metrics": PROMETHEUS},
    "provisioning": {
        "topics": [{"name": "orders", "config": {"retention.bytes": 1 << 40, "cleanup.policy": "compact,delete"}}],
        "users": [{"name": ODD_TEXT, "secret": "123"}],
        "acls": [{"principal": "User:shop", "operations": ["alter", "describe"], "type": "cluster", "deny": True, "hosts": ["10.0.0.0/8"]}],
    },
}
DIGEST = "sha256:" + "0" * 64
BAD_VALUES: list[tuple[str, Values]] = [
    ("replicas", {"replicas": 2}),
    ("replica", {"replica": 3}),
    ("tls.combined", APART | OWN_SECRETS),
    ("without", {"without": ["broker"]}),
    ("user", {"admin": {"user": "a;User:b"}}),
    ("propertyName", {"config": {"a\nb": "c"}}),
    ("config", {"config": {"log": {"retention": 1}}}),
    ("config", {"config": {"log.retention.ms": (1 << 63) - 1}}),
    ("the chart controls it", {"config": {"log.dirs": "/tmp"}}),
    ("set nameOverride", {"nameOverride": "a.b"}),
    ("one entry for each", {"external": {"type": "LoadBalancer", "nodes": [{"host": "a"}]}}),
    ("two nodes have", {"external": {"type": "LoadBalancer", "nodes": [{"host": "a"}] * 3}}),
    ("needs a port", {"external": {"type": "NodePort", "nodes": [{"host": "a"}] * 3}}),
    ("needs Kubernetes 1.35", {"spread": "zones"}),
    ("racks needs one entry", {"racks": ["a"]}),
    ("the chart controls it", ALONE | {"config": {"broker.rack": "a"}}),
    ("digest", {"image": {"digest": "latest"}}),
    ("needs maintenance.enabled", {"maintenance": {"stopped": [0]}}),
    ("there is no node 3", {"maintenance": {"enabled": True, "stopped": [3]}}),
    ("secret", {"provisioning": {"users": [{"name": "shop"}]}}),
    ("at most 43", APART | {"nameOverride": "a" * 44}),
]


def helm(verb: str, values: Values, *options: str) -> str:
    return run("helm", verb, "headwater", CHART, "--values", "-", *options, stdin=json.dumps(values))


def dry_run(manifest: str) -> None:
    run("kubectl", "apply", "--dry-run=server", "--validate=strict", "--warnings-as-errors", "-f", "-", stdin=manifest)


def check(engine: Engine) -> None:
    with api_server():
        check_templates()
        check_extras()
        releases = check_releases()
        layouts = check_layouts()
    check_nodes(engine, *releases)
    check_growth(engine, *layouts)


def check_templates() -> None:
    step("chart: lint, bad values and dry runs")
    run("helm", "lint", "--strict", CHART)
    version = re.findall(r'^version = "(.*)"', (ROOT / "Cargo.toml").read_text(), re.MULTILINE)[0]
    assert f"\nappVersion: {version}\n" in (CHART / "Chart.yaml").read_text(), f"set Chart.yaml's appVersion to {version}"
    for reason, values in BAD_VALUES:
        rejected(reason, helm, "template", values, "--kube-version=1.34.0")
    good: list[Values] = [{}, NODE_PORTS | {"nameOverride": "true"}, NODE_PORTS | {"nameOverride": "a" * 50}, GROWN | OWN_SECRETS]
    good += [APART | {"nameOverride": "a" * 43, "maintenance": {"enabled": True, "stopped": [0]}}]
    for values in good:
        manifest = helm("template", values, "--kube-version=1.35.0")
        dry_run(manifest)
        if NODE_PORTS.keys() <= values.keys():
            assert "EXTERNAL://192.0.2.1:30094" in manifest and "nodePort: 30094" in manifest
    assert f'"headwater-platform@{DIGEST}"' in helm("template", {"image": {"digest": DIGEST, "tag": "1"}})
    assert "BROKER_RACK" not in helm("template", APART | {"spread": "zones"}, "--kube-version=1.28.0")
    assert "schema.registry." not in helm("template", {"without": ["registry"]}), "the command line warns of unused settings"
    # With --reuse-values, a release from an earlier chart lacks these.
    helm("template", dict.fromkeys(["maintenance", "separateServices", "mtls", "clusterDomain", "racks", *EXTRAS]))
    dry_run((PACKAGING / "kubernetes.yaml").read_text())
    rejected("violate PodSecurity", dry_run, helm("template", {"podSecurityContext": {"runAsNonRoot": False}}))


def rendered(values: Values, kind: str) -> list[Any]:
    return specs(helm("template", values), kind)


def specs(manifest: str, kind: str) -> list[Any]:
    """The `spec` of each object of that kind."""
    stream = run("kubectl", "apply", "--dry-run=client", "-o", "json", "-f", "-", stdin=manifest)
    return [one["spec"] for one in json.loads(stream)["items"] if one["kind"] == kind]


def check_extras() -> None:
    step("chart: sidecars, the network policy and provisioning")
    values = APART | EXTRAS
    dry_run(helm("template", values | {"nameOverride": "a" * 43}))
    dry_run(helm("template", EXTRAS | {"nameOverride": "a" * 50}))
    sets = rendered(values, "StatefulSet")
    assert [one["template"]["spec"]["containers"][1:] for one in sets] == [[SIDECAR], [SIDECAR]]

    (job,) = rendered(values, "Job")
    pod = job["template"]["spec"]
    assert [one["command"][2:] for one in pod["initContainers"][2:] + pod["containers"]] == [
        ["config", "alter", "--topic=orders", "--set=cleanup.policy=compact,delete", f"--set=retention.bytes={1 << 40}"],
        ["user", "set", "--password-file=/etc/headwater/users/0", "--", ODD_TEXT],
        ["acl", "add", "--deny", "--host=10.0.0.0/8", "--", "User:shop", "alter,describe", "cluster"],
    ], pod
    assert not rendered(values | {"maintenance": {"enabled": True}}, "Job")

    (policy,) = rendered(values, "NetworkPolicy")
    own, *rules = policy["ingress"]
    for selector, owners in [(policy["podSelector"], sets), (own["from"][0]["podSelector"], [*sets, job])]:
        (names,) = selector["matchExpressions"]
        for labels in (owner["template"]["metadata"]["labels"] for owner in owners):
            assert selector["matchLabels"].items() <= labels.items() and labels[names["key"]] in names["values"], labels
    admitted = [(rule["from"], {one["port"] for one in rule["ports"]}) for rule in rules]
    assert admitted == [(SHOP, {9092, 9096, 9021, *SERVICES}), (PROMETHEUS, {9404, 9021, *SERVICES})], admitted
    (policy,) = rendered({"without": ["rest"], "external": NODE_PORTS["external"]}, "NetworkPolicy")
    public = {one["port"] for rule in policy["ingress"] if "from" not in rule for one in rule["ports"]}
    assert public == {9092, 9095, 8081, 8083, 8088, 9021}, public
    assert all("ports" in rule for rule in policy["ingress"] if "from" not in rule), policy
    assert rendered({"networkPolicy": None}, "NetworkPolicy") == rendered({}, "NetworkPolicy") != []
    assert not rendered({"networkPolicy": {"enabled": False}}, "NetworkPolicy")

    manifest = (PACKAGING / "kubernetes.yaml").read_text()
    (policy,), (nodes,) = specs(manifest, "NetworkPolicy"), specs(manifest, "StatefulSet")
    own, *rules = policy["ingress"]
    assert policy["podSelector"] == own["from"][0]["podSelector"] == nodes["selector"] and "ports" not in own, policy
    assert all(rule["from"] for rule in rules), policy
    assert [rule["ports"] for rule in rules] == [[{"port": 9092}], [{"port": 9404}]], policy


def check_releases() -> tuple[Release, Release, Release]:
    step("chart: install, uninstall and upgrade")
    notes = helm("install", {})
    first = Release()
    assert f"headwater-nodes.{NAMESPACE}.svc:9092" in notes, notes
    assert first.selected(first.objects["PodDisruptionBudget", "headwater"]["spec"]["selector"]["matchLabels"]) == first.pods
    rejected("immutable", dry_run, helm("template", {}))

    run("helm", "uninstall", "headwater")
    helm("install", {})
    helm("upgrade", {"replicas": 5})
    same = Release()
    assert same.template == first.template, "the pods restart needlessly"
    volumes = first.template["spec"]["volumes"]
    assert all(same.files(volume) == first.files(volume) for volume in volumes if "secret" in volume), "a secret has changed"
    assert 'drain, "3,4", --check' in helm("upgrade", {"replicas": 3}, "--dry-run=server")
    # No pod runs here, so the hook cannot pass.
    rejected("pre-upgrade hooks failed", helm, "upgrade", {"replicas": 3}, "--timeout=1s")
    assert len(Release().pods) == 5
    rejected("cannot be removed", helm, "upgrade", {"replicas": 1})
    helm("upgrade", {"config": {"num.partitions": 2}}, "--no-hooks")
    assert Release().template != first.template, "the pods miss a new setting"

    check_maintenance()
    check_rollouts()

    helm("upgrade", GROWN)
    grown = Release()
    assert grown.selected({"azure.workload.identity/use": "true"}) == grown.pods
    assert [kind for kind, _ in grown.objects].count("ConfigMap") == len(["settings", "maintenance"]), "unused settings stay"
    monitor = grown.objects["ServiceMonitor", "headwater"]["spec"]
    wanted = monitor["selector"]["matchLabels"].items()
    (watched,) = [one for (kind, _), one in grown.objects.items() if kind == "Service" and wanted <= one["metadata"]["labels"].items()]
    assert {endpoint["port"] for endpoint in monitor["endpoints"]} <= {port["name"] for port in watched["spec"]["ports"]}
    assert watched["metadata"]["labels"][monitor["jobLabel"]] == "headwater"

    create_own_secrets(first)
    helm("upgrade", GROWN | OWN_SECRETS)
    own = Release()
    # `check_rollouts` has patched the strategy, so server-side apply would report a conflict.
    helm("upgrade", {"maintenance": {"enabled": True}}, "--reuse-values", "--server-side=false")
    assert Release().set["updateStrategy"] == {"type": "OnDelete"}
    return first, grown, own


def check_maintenance() -> None:
    step("chart: maintenance")
    before = Release()
    before.create_pods()
    before.set_ready(1, 2)
    helm("upgrade", {"maintenance": {"enabled": True, "stopped": [0]}}, "--reuse-values")
    during = Release()
    assert during.set["updateStrategy"] == {"type": "OnDelete"}
    helm("upgrade", {"maintenance": {"enabled": True, "stopped": []}}, "--reuse-values")
    assert Release().template == during.template and "data" not in Release().objects["ConfigMap", "headwater-maintenance"]
    # Its end restarts no pod from before it.
    end: Values = {"maintenance": {"enabled": False}}
    helm("upgrade", end, "--reuse-values")
    assert Release().template == before.template and Release().set["updateStrategy"]["type"] == "RollingUpdate"

    helm("upgrade", {"maintenance": {"enabled": True}, "image": {"tag": "next"}}, "--reuse-values")
    rejected("headwater-0 is not ready", helm, "upgrade", end, "--reuse-values")
    helm("upgrade", {"image": {"tag": ""}}, "--reuse-values")
    run("kubectl", "delete", "pods", *before.pods)
    during.create_pods()
    during.set_ready(1, 2)
    rejected("headwater-0 is not ready", helm, "upgrade", end, "--reuse-values")
    during.set_ready(0, 1, 2)
    helm("upgrade", end, "--reuse-values")
    run("kubectl", "delete", "pods", *before.pods)


def check_rollouts() -> None:
    step("chart: upgrades while pods are down")
    running = Release()
    running.create_pods()
    running.set_ready(1, 2)
    rejected("headwater-0 is not ready", helm, "upgrade", {"image": {"tag": "next"}})
    helm("upgrade", {"replicas": 4}, "--reuse-values")
    assert Release().template == running.template

    running.set_ready(0, 1, 2)
    files = Release().files(running.config())
    helm("upgrade", {"config": {"misspelt": 1}}, "--no-hooks")
    # The rollout has stopped at its first pod. Both another upgrade and a rollback repair that.
    running.set_ready(0, 1)
    helm("upgrade", {"config": {"misspelt": 2}})
    assert Release().files(running.config()) == files, "a pod that restarts has lost its settings"
    run("helm", "rollback", "headwater")

    running.set_ready(0, 2)
    rejected("headwater-1 is not ready", helm, "upgrade", GROWN)
    run("kubectl", "patch", "statefulset", "headwater", "-p", '{"spec":{"updateStrategy":{"type":"OnDelete","rollingUpdate":null}}}')
    helm("upgrade", GROWN)
    assert Release().set["updateStrategy"] == {"type": "OnDelete"}
    run("kubectl", "patch", "statefulset", "headwater", "-p", '{"spec":{"updateStrategy":{"type":"RollingUpdate"}}}')
    run("kubectl", "delete", "pods", *running.pods)


def create_own_secrets(release: Release) -> None:
    """The TLS secret has cert-manager's keys. The generated authority signs it, so that it fits into the running cluster."""
    for name, text in release.secret("headwater-ca").items():
        Path(name).write_text(text)
    names = ",".join(f"DNS:{host}" for host in [release.host("*"), SERVICE, *HOSTS])
    request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -subj /CN=node -CA ca.crt -CAkey ca.key"
    extensions = ["-addext", "basicConstraints=CA:FALSE", "-addext", f"subjectAltName={names}"]
    run(*request.split(), *extensions, "-keyout", "tls.key", "-out", "tls.crt")
    create = ["kubectl", "create", "secret", "generic"]
    run(*create, "own-tls", "--type=kubernetes.io/tls", "--from-file=ca.crt,tls.crt,tls.key")
    run(*create, "own-admin", "--from-literal=password=too-late\n")


def check_layouts() -> tuple[Release, Release, Release]:
    step("chart: one node, and then three with separate services")
    request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc"
    run(*f"{request} -subj /CN=clients -keyout clients.key -out clients.crt".split())
    signed = "-CA clients.crt -CAkey clients.key -addext basicConstraints=CA:FALSE"
    for name in ["bob", "node"]:
        run(*f"{request} -subj /CN={name} {signed} -keyout {name}.key -out {name}.crt".split())
    run("kubectl", "create", "secret", "generic", "clients-ca", "--from-file=ca.crt=clients.crt")
    run("helm", "uninstall", "headwater")
    # The manual's example, without its secrets.
    example = (ROOT / "docs/operating/kubernetes.md").read_text().partition("\nconfig:\n")[2].partition("```")[0]
    Path("example.yaml").write_text(f"config:\n{example}")
    helm("install", ALONE, "--values=example.yaml")
    alone = Release()
    helm("upgrade", APART | {"maintenance": {"enabled": True, "stopped": [2]}})
    return alone, Release(), Release("headwater-services")


def check_command_line(engine: Engine, pod: Spec) -> None:
    """`kubectl exec` needs no options."""
    engine.execute(pod, "/headwater", "cluster", "health", "--wait", "--timeout", "2m")
    for command in [["schema", "list"], ["connector", "list"], ["sql", "-e", "LIST STREAMS;"]]:
        retry(engine.execute, pod, "/headwater", *command)


def check_nodes(engine: Engine, first: Release, grown: Release, own: Release) -> None:
    step("chart: the first start")
    first.publish(engine)
    specs = [first.spec(pod) for pod in first.pods]
    engine.start(specs[0])
    retry(first.probe, engine, "headwater-0", "liveness")
    rejected("status 503", first.probe, engine, "headwater-0", "readiness")
    for spec in specs[1:]:
        engine.start(spec)
    for pod in first.pods:
        retry(first.probe, engine, pod, "readiness")

    step("chart: logins")
    admin = User(engine.cli, Path("ca.crt").resolve(), "admin", first.secret("headwater-admin")["password"])
    bootstrap = f"headwater-nodes.{NAMESPACE}.svc:9092"
    admin.log_in_everywhere(SERVICE)
    admin.check_acls(SERVICE)
    records = "".join(f"{number}\n" for number in range(100))
    admin.kafka(bootstrap, "topic create orders")
    admin.kafka(bootstrap, "produce orders", records)
    # Two of them forward the request to the leader.
    for pod in first.pods:
        retry(admin.https, first.host(pod), 8081, f"/subjects/{pod}/versions", {"schema": '"long"'})
    check_command_line(engine, specs[0])

    step("chart: a rolling update, with a fourth node, a lost volume and the user's secrets")
    grown.publish(engine)
    for ordinal, host in enumerate(HOSTS):
        (pod,) = grown.selected(grown.service(f"headwater-{ordinal}-external")["selector"])
        engine.add_name(pod, host)
    for pod in reversed(grown.pods):
        if pod in first.pods:
            engine.stop(pod)
        if pod == "headwater-1":
            shutil.rmtree(claim_of(pod))
        release = own if pod == "headwater-0" else grown
        spec = release.spec(pod)
        engine.start(spec)
        retry(release.probe, engine, pod, "readiness")

    step("chart: the cluster after the update")
    check_command_line(engine, spec)
    ipv6 = IPV6_PREFIX + engine.address("headwater-1")
    get(ipv6, grown.ports["metrics"], "/healthz")
    for port in SERVICES:
        retry(socket.create_connection, (ipv6, port))
    outside = f"{HOSTS[1]}:9095"
    brokers = json.loads(admin.kafka(outside, "cluster describe -o json"))["brokers"]
    assert [(one["host"], one["port"], one["rack"]) for one in brokers] == [(host, 9095, ODD_TEXT) for host in HOSTS], brokers
    assert f'"{1 << 40}"' in admin.kafka(outside, "config describe --broker 0 log.retention.bytes -o json")
    assert admin.kafka(outside, "consume orders --until-end") == records
    for pod in grown.pods:
        retry(admin.https, grown.host(pod), 8081, "/subjects/headwater-2/versions/1")
    for pod in grown.pods:
        assert admin.password not in Path(f"{pod}.log").read_text(), f"{pod} logs the password"
    engine.kill_all()


def check_growth(engine: Engine, alone: Release, nodes: Release, services: Release) -> None:
    step("chart: one node with mTLS and a cluster domain")
    shutil.rmtree("claims")
    engine.forget_names()
    alone.publish(engine)
    for pod in nodes.pods:
        engine.add_name(pod, f"{nodes.host(pod)}.cluster.example")
    spec = alone.spec("headwater-0")
    engine.start(spec)
    check_command_line(engine, spec)
    admin = User(engine.cli, Path("ca.crt").resolve(), "admin", alone.secret("headwater-admin")["password"])
    host = f"{alone.host('headwater-0')}.cluster.example"
    admin.kafka(f"{host}:9092", "produce orders", "one\n")
    (broker,) = json.loads(admin.kafka(f"{host}:9092", "cluster describe -o json"))["brokers"]
    assert (broker["host"], broker["rack"]) == (host, "east"), broker
    for topic in ["_schemas", "connect-offsets", "_headwater-sql-default__catalog"]:
        rejected("deletion.protection", admin.kafka, f"{host}:9092", f"topic delete {topic} --force")

    def with_certificate(name: str, *command: str) -> str:
        stores = ["-Xssl.ca.location=ca.crt", f"-Xssl.certificate.location={name}.crt", f"-Xssl.key.location={name}.key"]
        return run(engine.cli, "-Xsecurity.protocol=SSL", *stores, "-b", f"{host}:9096", *command)

    for name in ["bob", "node"]:
        rejected("AUTHORIZATION_FAILED", with_certificate, name, "topic", "create", "his")
    rejected("certificate", with_certificate, "tls", "topic", "list")
    admin.kafka(f"{host}:9092", "acl add User:CN=bob all topic orders")
    retry(with_certificate, "bob", "topic", "describe", "orders")

    step("chart: growth to three nodes, one of them stopped for maintenance")
    nodes.publish(engine)
    engine.start(nodes.spec("headwater-1"))
    (waiter,) = nodes.template["spec"]["initContainers"]
    stopped = nodes.spec("headwater-2", waiter)
    engine.start(stopped)
    retry(nodes.probe, engine, "headwater-1", "readiness")
    (stopped.read_only["/etc/headwater/maintenance"] / "headwater-2").unlink()
    engine.wait("headwater-2")
    engine.start(nodes.spec("headwater-2"))
    retry(nodes.probe, engine, "headwater-2", "readiness")
    engine.stop("headwater-0")
    spec = nodes.spec("headwater-0")
    engine.start(spec)

    step("chart: separate services")
    engine.forget_names(SERVICE)
    services.publish(engine)
    for pod in services.pods:
        engine.start(services.spec(pod))
    for pod in services.pods:
        retry(admin.https, services.host(pod), services.ports["registry"], "/readyz")
        retry(admin.https, services.host(pod), 8081, f"/subjects/{pod}/versions", {"schema": '"long"'})
        retry(admin.console, services.host(pod))
        for port, path in SERVICES.items():
            retry(admin.https, services.host(pod), port, path)
            rejected("status 401", User(engine.cli, admin.ca, "admin", "wrong").https, services.host(pod), port, path)
    check_command_line(engine, spec)
    engine.execute(spec, *nodes.container["lifecycle"]["preStop"]["exec"]["command"])
    assert admin.kafka(f"{host}:9092", "consume orders --until-end") == "one\n"
    engine.kill_all()
