#!/usr/bin/env -S python3 -B -u
"""Runs the image and the chart on a real Kubernetes cluster, while a client writes records and calls the services.

    PACKAGING_CONTEXT=kind-test PACKAGING_IMAGE=headwater-platform:test packaging/check/deployment.py [STAGE...]

The stages are provisioning, rollout, scaling, volume, services and recovery.
PACKAGING_CONTEXT names the kubectl context of a test cluster with a default storage class. The check never uses the
current context by itself. It works in a new namespace, and deletes that.
PACKAGING_IMAGE is the platform's image as REPOSITORY:TAG, which that cluster must have or be able to pull.
PACKAGING_ENGINE, such as docker or podman, also runs the image as other users, and as Testcontainers does.

The exit code is 77 if the check cannot run.
"""

import itertools
import json
import os
import secrets
import shutil
import socket
import subprocess
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager

from support import ROOT, Failed, rejected, retry, run, step

CANNOT_RUN = 77
CHART = "packaging/helm"
READ = "consume orders --until-end"
ROLLOUT_S = 600
SERVICES = "registry,connect,sql,rest,console"


class Cluster:
    """One release in its own namespace. The pod `client` is outside the release, and has the nodes' identity."""

    def __init__(self, context: str, image: str) -> None:
        self.namespace = f"headwater-check-{secrets.token_hex(4)}"
        self.kubectl = ["kubectl", f"--context={context}", f"--namespace={self.namespace}"]
        self.helm = ["helm", f"--kube-context={context}", f"--namespace={self.namespace}"]
        self.image = image

    def install(self) -> None:
        run(*self.kubectl, "label", "namespace", self.namespace, "pod-security.kubernetes.io/enforce=restricted")
        repository, _, tag = self.image.rpartition(":")
        small = {"resources": {"requests": {"cpu": "50m", "memory": "128Mi"}}}
        values: dict[str, object] = {"image": {"repository": repository, "tag": tag}, "storage": {"size": "2Gi"}}
        values |= {"separateServices": small, **small}
        values["provisioning"] = {"topics": [{"name": "orders", "partitions": 12, "replicationFactor": 3}]}
        run(*self.helm, "install", "headwater", CHART, "--values=-", stdin=json.dumps(values), seconds=ROLLOUT_S)
        self.settle()

        pod = json.loads(run(*self.kubectl, "get", "statefulset/headwater", "-o", "json"))["spec"]["template"]["spec"]
        container = {key: pod["containers"][0][key] for key in ["name", "image", "env", "securityContext"]}
        container["command"] = ["/headwater", "node", "idle", "--for=2h"]
        container["volumeMounts"] = [{"name": name, "mountPath": f"/etc/headwater/{name}"} for name in ["config", "tls"]]
        # Helm deletes the release's ConfigMap after a change of settings.
        config, tls = (next(volume for volume in pod["volumes"] if volume["name"] == name) for name in ["config", "tls"])
        data = json.loads(run(*self.kubectl, "get", "configmap", config["configMap"]["name"], "-o", "json"))["data"]
        data["client.properties"] = (
            "security.protocol=SSL\nssl.ca.location=/etc/headwater/tls/ca.crt\n"
            "ssl.keystore.location=/etc/headwater/tls/tls-combined.pem\n"
        )
        volumes = [{"name": "config", "configMap": {"name": "client"}}, tls]
        spec = {"containers": [container], "volumes": volumes, "securityContext": pod["securityContext"], "enableServiceLinks": False}
        named = {"apiVersion": "v1", "metadata": {"name": "client"}}
        objects = [{**named, "kind": "ConfigMap", "data": data}, {**named, "kind": "Pod", "spec": spec}]
        run(*self.kubectl, "create", "-f", "-", stdin="".join(map(json.dumps, objects)))
        run(*self.kubectl, "wait", "--for=condition=Ready", "pod/client", "--timeout=2m")

    def command(self, line: str) -> list[str]:
        return [*self.kubectl, "exec", "-i", "client", "--", "/headwater", *line.split()]

    def cli(self, line: str, stdin: str = "") -> str:
        return run(*self.command(line), stdin=stdin, seconds=ROLLOUT_S)

    def upgrade(self, values: str, *options: str) -> None:
        run(*self.helm, "upgrade", "headwater", CHART, "--reuse-values", f"--set={values}", *options, seconds=ROLLOUT_S)

    def stop_only(self, *nodes: int) -> None:
        values = ["--set=maintenance.enabled=true", f"--set-json=maintenance.stopped={list(nodes)}"]
        run(*self.helm, "upgrade", "headwater", CHART, "--reuse-values", *values)
        # After a change of a pod, its kubelet reads the ConfigMap at once.
        run(*self.kubectl, "annotate", "pods", "--all", "--overwrite", f"stopped={list(nodes)}")

    def wait(self, *nodes: int) -> None:
        retry(run, *self.kubectl, "wait", "--for=condition=Ready", "--timeout=10s", *(f"pod/headwater-{node}" for node in nodes))

    def settle(self) -> None:
        for name in run(*self.kubectl, "get", "statefulsets", "-o", "name").split():
            run(*self.kubectl, "rollout", "status", name, f"--timeout={ROLLOUT_S}s", seconds=ROLLOUT_S + 10)
        retry(run, *self.kubectl, "exec", "headwater-0", "--", "/headwater", "cluster", "health")


@contextmanager
def records(cluster: Cluster) -> Iterator[None]:
    """Writes numbers to all partitions with one idempotent producer. At the end the topic must have each of them once."""
    assert "orders" in cluster.cli("topic list"), "the installation has not created the topic"
    producer = subprocess.Popen(cluster.command("produce orders --key-separator : --timeout 5m"), stdin=subprocess.PIPE, text=True)
    is_over, count = threading.Event(), 0

    def write() -> None:
        nonlocal count
        assert producer.stdin
        with producer.stdin:
            while not is_over.wait(0.02):
                print(f"{count}:{count}", file=producer.stdin, flush=True)
                count += 1

    writer = threading.Thread(target=write, daemon=True)
    writer.start()
    try:
        yield
        is_over.set()
        writer.join()
        assert producer.wait(ROLLOUT_S) == 0, "the producer has failed"
    finally:
        is_over.set()
        producer.kill()
    found = sorted(map(int, cluster.cli(READ).split()))
    assert count and found == list(range(count)), f"{count} records were written, and {len(found)} read: {len(set(found))} distinct"
    step(f"each of {count} records was read once")


@contextmanager
def requests(cluster: Cluster) -> Iterator[None]:
    """Registers schemas and calls the other services in turn, through their Service and on new connections. No call may fail."""
    ready = f"node ready --command-config /etc/headwater/config/client.properties --metrics https://headwater.{cluster.namespace}.svc"
    reads = [("connector list", ""), ("sql", "LIST STREAMS;"), *((f"{ready}:{port}", "") for port in [8081, 8082, 9021])]
    for read in reads:
        retry(cluster.cli, *read)
    is_over, errors, count = threading.Event(), list[str](), 0

    def call() -> None:
        nonlocal count
        for read in itertools.cycle(reads):
            # Only a new subject needs the registry's leader.
            write = f"schema register {secrets.token_hex(8)} - --type avro", '"long"'
            for request in [write, read]:
                if is_over.wait(0.1):
                    return
                count += 1
                try:
                    cluster.cli(*request)
                except (Failed, subprocess.TimeoutExpired) as error:
                    errors.append(str(error))
                    step(f"a request has failed: {error}")

    caller = threading.Thread(target=call, daemon=True)
    caller.start()
    try:
        yield
    finally:
        is_over.set()
        caller.join()
    assert count and not errors, f"{len(errors)} of {count} requests have failed"
    step(f"all {count} requests have succeeded")


def check_image(engine: str, image: str) -> None:
    for user in ["1000:0", "1001", "2000:2000"]:
        step(f"the image as user {user}, on a new volume")
        container = run(engine, "run", "--detach", f"--user={user}", image, f"--without={SERVICES}").strip()
        try:
            retry(run, engine, "exec", container, "/headwater", "node", "ready")
        finally:
            run(engine, "rm", "--force", "--volumes", container)


def check_mapped_port(engine: str, image: str) -> None:
    """The manual's recipe for Testcontainers, with a client on the engine's machine."""
    step("the image on another port of the host")
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    options = [f"--publish=127.0.0.1:{port}:9092", f"--env=HEADWATER_ADVERTISED_LISTENERS=PLAINTEXT://localhost:{port}"]
    container = run(engine, "run", "--detach", *options, image, f"--without={SERVICES}").strip()
    try:
        retry(run, engine, "exec", container, "/headwater", "node", "ready")
        client = [engine, "run", "--rm", "-i", "--network=host", "--entrypoint=/headwater", image, "-b", f"localhost:{port}"]
        run(*client, "produce", "orders", stdin="one\n")
        assert run(*client, *READ.split()) == "one\n"
    finally:
        run(engine, "rm", "--force", "--volumes", container)


def provisioning(cluster: Cluster) -> None:
    """The second upgrade repeats the commands, with another password and another config."""
    wanted = {
        "topics": [{"name": "shop-carts", "partitions": 2, "config": {}}],
        "users": [{"name": "shop"}],
        "acls": [{"principal": "User:shop", "operations": ["read", "write"], "type": "topic", "name": "shop-", "prefix": True}],
    }
    server = f"-b headwater-nodes.{cluster.namespace}.svc:9092 -Xssl.ca.location=/etc/headwater/tls/ca.crt"
    login = f"{server} -Xsecurity.protocol=SASL_SSL -Xsasl.mechanism=SCRAM-SHA-512 -Xsasl.username=shop"
    for password, retention in [("first", 86_400_000), ("second", 172_800_000)]:
        run(*cluster.kubectl, "create", "secret", "generic", password, f"--from-literal=password={password}")
        changes = f"provisioning.users[0].secret={password},provisioning.topics[0].config.retention\\.ms={retention}"
        cluster.upgrade(changes, f"--set-json=provisioning={json.dumps(wanted)}")
        cluster.cli(f"{login} -Xsasl.password={password} produce shop-carts", "one\n")
        assert str(retention) in cluster.cli("config describe --topic shop-carts retention.ms -o json")
    rejected("AUTHORIZATION_FAILED", cluster.cli, f"{login} -Xsasl.password=second topic create other")


def rollout(cluster: Cluster) -> None:
    """The pods get another user and a sidecar."""
    sidecar = {
        "name": "sidecar",
        "image": cluster.image,
        "command": ["/headwater", "node", "idle", "--for=2h"],
        "securityContext": {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}},
    }
    with requests(cluster):
        cluster.upgrade("podSecurityContext.runAsUser=1000", f"--set-json=extraContainers={json.dumps([sidecar])}")
        cluster.settle()
    run(*cluster.kubectl, "exec", "headwater-0", "--container=sidecar", "--", "/headwater", "node", "alive")


def scaling(cluster: Cluster) -> None:
    run(*cluster.kubectl, "scale", "statefulset/headwater", "--replicas=4")
    rejected("scaled to 4 outside Helm", cluster.upgrade, "replicas=3")
    cluster.upgrade("replicas=4")
    cluster.settle()
    cluster.cli("partition reassign orders --partition 0 --to 1,2,3 --execute")
    rejected("headwater-drain-check", cluster.upgrade, "replicas=3")
    assert "broker 3 still has" in run(*cluster.kubectl, "logs", "headwater-drain-check")
    cluster.cli("cluster drain 3 --execute")
    # `kubectl scale` still owns the field. Helm 3 has neither that conflict nor this option.
    is_helm_3 = run(*cluster.helm, "version", "--short").startswith("v3")
    cluster.upgrade("replicas=3", *([] if is_helm_3 else ["--force-conflicts"]))
    retry(cluster.cli, "cluster remove 3 --execute")


def volume(cluster: Cluster) -> None:
    run(*cluster.kubectl, "delete", "pvc/data-headwater-1", "pod/headwater-1")
    cluster.wait(1)
    cluster.settle()


def services(cluster: Cluster) -> None:
    cluster.upgrade("separateServices.enabled=true")
    cluster.settle()
    with requests(cluster):
        run(*cluster.kubectl, "rollout", "restart", "statefulset/headwater-services")
        cluster.settle()


def recovery(cluster: Cluster) -> None:
    """Two volumes are lost, and the third node is restored from its backup."""
    before = sorted(cluster.cli(READ).split())
    cluster.stop_only(0, 1, 2)
    run(*cluster.kubectl, "delete", *(f"pod/headwater-{node}" for node in range(3)), "pvc/data-headwater-1", "pvc/data-headwater-2")
    on_volume = [*cluster.kubectl, "exec", "headwater-0", "--container=maintenance", "--", "/headwater"]
    retry(run, *on_volume, "log", "verify", "/data/logs")
    for line in [
        "log copy /data/logs /data/backup",
        "log move /data/logs /data/old",
        "log copy /data/backup /data/logs",
        "log delete /data/old --execute",
        "quorum recover /data/logs --execute",
    ]:
        run(*on_volume, *line.split())
    cluster.stop_only(1, 2)
    cluster.wait(0)
    cluster.cli("partition elect --unclean --execute")
    cluster.stop_only()
    cluster.wait(1, 2)
    cluster.upgrade("maintenance.enabled=false")
    cluster.settle()
    assert sorted(cluster.cli(READ).split()) == before, "the recovery has changed the records"


UNDER_LOAD = {stage.__name__: stage for stage in [provisioning, rollout, scaling, volume, services]}
STAGES = [*UNDER_LOAD, "recovery"]


def check_chart(cluster: Cluster, names: list[str]) -> None:
    step("install")
    cluster.install()
    with records(cluster):
        for name in filter(names.__contains__, UNDER_LOAD):
            step(name)
            UNDER_LOAD[name](cluster)
    if "recovery" in names:
        step("recovery")
        recovery(cluster)


def main() -> None:
    names = sys.argv[1:] or STAGES
    if not set(names) <= set(STAGES):
        sys.exit(__doc__)
    missing = [name for name in ["PACKAGING_CONTEXT", "PACKAGING_IMAGE"] if not os.environ.get(name)]
    if missing:
        print(f"CANNOT RUN: no container or pod was started, because this check needs {' and '.join(missing)}.\n\n{__doc__}")
        sys.exit(CANNOT_RUN)
    image, engine = os.environ["PACKAGING_IMAGE"], os.environ.get("PACKAGING_ENGINE")
    for program in filter(None, ["kubectl", "helm", engine]):
        if not shutil.which(program):
            sys.exit(f"{program} is not installed")
    os.chdir(ROOT)
    if engine:
        check_image(engine, image)
        check_mapped_port(engine, image)
    cluster = Cluster(os.environ["PACKAGING_CONTEXT"], image)
    run(*cluster.kubectl, "create", "namespace", cluster.namespace)
    try:
        check_chart(cluster, names)
    except BaseException:
        for report in ["get pods", "logs --selector=app.kubernetes.io/instance=headwater --prefix --tail=15 --ignore-errors"]:
            subprocess.run([*cluster.kubectl, *report.split()], check=False)
        raise
    finally:
        run(*cluster.kubectl, "delete", "namespace", cluster.namespace, "--wait=false")
    print("all checks have passed" if engine else "the chart has passed. NOT RUN: the image alone, which needs PACKAGING_ENGINE")


if __name__ == "__main__":
    main()
