#!/usr/bin/env -S python3 -B -u
"""Runs the image and the chart on a real Kubernetes cluster, while a client writes records and calls the registry.

    PACKAGING_CONTEXT=kind-test PACKAGING_IMAGE=headwater-platform:test packaging/check/deployment.py [STAGE...]

The stages are rollout, scaling, volume, services and recovery.
PACKAGING_CONTEXT names the kubectl context of a test cluster with a default storage class. The check never uses the
current context by itself. It works in a new namespace, and deletes that.
PACKAGING_IMAGE is the platform's image as REPOSITORY:TAG, which that cluster must have or be able to pull.
PACKAGING_ENGINE, such as docker or podman, also runs the image as other users.

The exit code is 77 if the check cannot run.
"""

import json
import os
import secrets
import shutil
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
        values = {"image": {"repository": repository, "tag": tag}, "storage": {"size": "2Gi"}, "separateServices": small, **small}
        run(*self.helm, "install", "headwater", CHART, "--values=-", stdin=json.dumps(values))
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

    def cli(self, line: str) -> str:
        return run(*self.command(line), seconds=ROLLOUT_S)

    def upgrade(self, values: str) -> None:
        run(*self.helm, "upgrade", "headwater", CHART, "--reuse-values", f"--set={values}", seconds=ROLLOUT_S)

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
    cluster.cli("topic create orders --partitions 12 --replication-factor 3")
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
    """Calls the registry's Service on new connections and without retries. No call may fail."""
    address = f"https://headwater.{cluster.namespace}.svc:8081"
    line = f"node ready --metrics {address} --command-config /etc/headwater/config/client.properties --timeout 10s"
    is_over, errors, count = threading.Event(), list[str](), 0

    def call() -> None:
        nonlocal count
        while not is_over.wait(0.1):
            count += 1
            try:
                cluster.cli(line)
            except (Failed, subprocess.TimeoutExpired) as error:
                errors.append(str(error))

    caller = threading.Thread(target=call, daemon=True)
    caller.start()
    try:
        yield
    finally:
        is_over.set()
        caller.join()
    assert count and not errors, f"{len(errors)} of {count} requests have failed: {errors[:3]}"
    step(f"all {count} requests have succeeded")


def check_image(engine: str, image: str) -> None:
    for user in ["1000:0", "1001", "2000:2000"]:
        step(f"the image as user {user}, on a new volume")
        container = run(engine, "run", "--detach", f"--user={user}", image, f"--without={SERVICES}").strip()
        try:
            retry(run, engine, "exec", container, "/headwater", "node", "ready")
        finally:
            run(engine, "rm", "--force", "--volumes", container)


def rollout(cluster: Cluster) -> None:
    with requests(cluster):
        cluster.upgrade("podSecurityContext.runAsUser=1000")
        cluster.settle()


def scaling(cluster: Cluster) -> None:
    cluster.upgrade("replicas=4")
    cluster.settle()
    cluster.cli("partition reassign orders --partition 0 --to 1,2,3 --execute")
    rejected("headwater-drain-check", cluster.upgrade, "replicas=3")
    assert "broker 3 still has" in run(*cluster.kubectl, "logs", "headwater-drain-check")
    cluster.cli("cluster drain 3 --execute")
    cluster.upgrade("replicas=3")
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


UNDER_LOAD = {stage.__name__: stage for stage in [rollout, scaling, volume, services]}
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
    print("all checks have passed" if engine else "the chart has passed. NOT RUN: the image as other users, which needs PACKAGING_ENGINE")


if __name__ == "__main__":
    main()
