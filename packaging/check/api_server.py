"""Runs etcd and Kubernetes' API server on loopback. No controller runs, so no pod is created."""

import json
import secrets
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from release import NAMESPACE
from support import retry, run

ETCD = "http://127.0.0.1:2379"

# The Prometheus operator's definition is not at hand. This one takes any fields.
SERVICE_MONITORS = {
    "apiVersion": "apiextensions.k8s.io/v1",
    "kind": "CustomResourceDefinition",
    "metadata": {"name": "servicemonitors.monitoring.coreos.com"},
    "spec": {
        "group": "monitoring.coreos.com",
        "scope": "Namespaced",
        "names": {"kind": "ServiceMonitor", "plural": "servicemonitors"},
        "versions": [
            {
                "name": "v1",
                "served": True,
                "storage": True,
                "schema": {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}},
            }
        ],
    },
}


@contextmanager
def api_server() -> Iterator[None]:
    """The namespace warns of each pod template that the restricted profile forbids."""
    token = secrets.token_hex()
    Path("tokens").write_text(f"{token},admin,1,system:masters\n")
    run("openssl", "ecparam", "-genkey", "-name", "prime256v1", "-noout", "-out", "accounts.key")
    etcd = ["etcd", "--data-dir=etcd", "--unsafe-no-fsync", f"--listen-client-urls={ETCD}", f"--advertise-client-urls={ETCD}"]
    server = [
        "kube-apiserver",
        f"--etcd-servers={ETCD}",
        "--bind-address=127.0.0.1",
        "--advertise-address=127.0.0.1",
        "--endpoint-reconciler-type=none",
        "--service-cluster-ip-range=10.1.0.0/24",
        "--cert-dir=certificates",
        "--token-auth-file=tokens",
        "--service-account-key-file=accounts.key",
        "--service-account-signing-key-file=accounts.key",
        "--service-account-issuer=check",
    ]
    config = {
        "current-context": "check",
        "contexts": [{"name": "check", "context": {"cluster": "check", "user": "check", "namespace": NAMESPACE}}],
        "users": [{"name": "check", "user": {"token": token}}],
        "clusters": [
            {"name": "check", "cluster": {"server": "https://127.0.0.1:6443", "certificate-authority": "certificates/apiserver.crt"}}
        ],
    }
    Path("kubeconfig").touch(0o600)
    Path("kubeconfig").write_text(json.dumps(config))
    with Path("api-server.log").open("w") as log:
        processes = [subprocess.Popen(command, stdout=log, stderr=log) for command in [etcd, server]]

    def is_ready() -> None:
        assert all(process.poll() is None for process in processes), "etcd or the API server has ended"
        run("kubectl", "get", "--raw", "/readyz")

    try:
        retry(is_ready)
        labels = {f"pod-security.kubernetes.io/{mode}": "restricted" for mode in ["warn", "enforce"]}
        namespace = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": NAMESPACE, "labels": labels}}
        run("kubectl", "create", "-f", "-", stdin=json.dumps(namespace) + json.dumps(SERVICE_MONITORS))
        retry(run, "kubectl", "get", "servicemonitors")
        run("kubectl", "create", "serviceaccount", "default")
        yield
    finally:
        for process in processes:
            process.kill()
            process.wait()
    Path("api-server.log").unlink()
