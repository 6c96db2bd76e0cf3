"""Installs and upgrades the chart at a real API server, and then runs the nodes of those releases."""

import json
import re
import shutil
import socket
from pathlib import Path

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
BAD_VALUES: list[tuple[str, Values]] = [
    ("replicas", {"replicas": 2}),
    ("replica", {"replica": 3}),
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
]


def helm(verb: str, values: Values, *options: str) -> str:
    return run("helm", verb, "headwater", CHART, "--values", "-", *options, stdin=json.dumps(values))


def dry_run(manifest: str) -> None:
    run("kubectl", "apply", "--dry-run=server", "--validate=strict", "--warnings-as-errors", "-f", "-", stdin=manifest)


def check(engine: Engine) -> None:
    with api_server():
        check_templates()
        releases = check_releases()
    check_nodes(engine, *releases)


def check_templates() -> None:
    step("chart: lint, bad values and dry runs")
    run("helm", "lint", "--strict", CHART)
    version = re.findall(r'^version = "(.*)"', (ROOT / "Cargo.toml").read_text(), re.MULTILINE)[0]
    assert f"\nappVersion: {version}\n" in (CHART / "Chart.yaml").read_text(), f"set Chart.yaml's appVersion to {version}"
    for reason, values in BAD_VALUES:
        rejected(reason, helm, "template", values, "--kube-version=1.34.0")
    good: list[Values] = [{}, NODE_PORTS | {"nameOverride": "true"}, NODE_PORTS | {"nameOverride": "a" * 50}, GROWN | OWN_SECRETS]
    for values in good:
        manifest = helm("template", values, "--kube-version=1.35.0")
        dry_run(manifest)
        if NODE_PORTS.keys() <= values.keys():
            assert "EXTERNAL://192.0.2.1:30094" in manifest and "nodePort: 30094" in manifest
    dry_run((PACKAGING / "kubernetes.yaml").read_text())
    rejected("violate PodSecurity", dry_run, helm("template", {"podSecurityContext": {"runAsNonRoot": False}}))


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
    helm("upgrade", {"config": {"num.partitions": 2}})
    assert Release().template != first.template, "the pods miss a new setting"

    check_rollouts()

    helm("upgrade", GROWN)
    grown = Release()
    assert grown.selected({"azure.workload.identity/use": "true"}) == grown.pods
    assert [kind for kind, _ in grown.objects].count("ConfigMap") == 1, "unused settings stay"
    monitor = grown.objects["ServiceMonitor", "headwater"]["spec"]
    wanted = monitor["selector"]["matchLabels"].items()
    (watched,) = [one for (kind, _), one in grown.objects.items() if kind == "Service" and wanted <= one["metadata"]["labels"].items()]
    assert {endpoint["port"] for endpoint in monitor["endpoints"]} <= {port["name"] for port in watched["spec"]["ports"]}
    assert watched["metadata"]["labels"][monitor["jobLabel"]] == "headwater"

    create_own_secrets(first)
    helm("upgrade", GROWN | OWN_SECRETS)
    return first, grown, Release()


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
    helm("upgrade", {"config": {"misspelt": 1}})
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
