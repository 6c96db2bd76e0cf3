"""Reads an installed release from the API server, and turns its pods into containers as a kubelet does."""

import base64
import json
import re
import shutil
from pathlib import Path
from typing import Any

from containers import Engine, Spec, directory
from support import get, run

NAMESPACE = "shop"


class Release:
    """The objects of the namespace at one moment, and the pods of one StatefulSet."""

    def __init__(self, name: str = "headwater") -> None:
        kinds = "statefulsets,services,configmaps,secrets,poddisruptionbudgets,servicemonitors"
        items = json.loads(run("kubectl", "get", kinds, "-o", "json"))["items"]
        self.objects: dict[tuple[str, str], Any] = {(item["kind"], item["metadata"]["name"]): item for item in items}
        self.set = self.objects["StatefulSet", name]["spec"]
        self.template = self.set["template"]
        self.container = self.template["spec"]["containers"][0]
        self.ports = {port["name"]: port["containerPort"] for port in self.container["ports"]}
        self.pods = [f"{name}-{ordinal}" for ordinal in range(self.set["replicas"])]

    def secret(self, name: str) -> dict[str, str]:
        return {key: base64.b64decode(value).decode() for key, value in self.objects["Secret", name]["data"].items()}

    def service(self, name: str) -> Any:
        return self.objects["Service", name]["spec"]

    def selected(self, selector: dict[str, str]) -> list[str]:
        labels = self.template["metadata"]["labels"]
        return [pod for pod in self.pods if selector.items() <= (labels | {"statefulset.kubernetes.io/pod-name": pod}).items()]

    def host(self, pod: str) -> str:
        return f"{pod}.{self.set['serviceName']}.{NAMESPACE}.svc"

    def publish(self, engine: Engine) -> None:
        """Gives each Service's name to its pods, once its ports are known to lead there."""
        for kind, name in self.objects:
            if kind == "Service" and self.selected(self.service(name)["selector"]):
                service = self.service(name)
                assert all(port["port"] == port["targetPort"] in self.ports.values() for port in service["ports"]), service
                for pod in self.selected(service["selector"]):
                    engine.add_name(pod, f"{name}.{NAMESPACE}.svc")
                    if name == self.set["serviceName"] and service["publishNotReadyAddresses"]:
                        engine.add_name(pod, self.host(pod))

    def config(self) -> Any:
        """The volume with the nodes' files."""
        return next(volume for volume in self.template["spec"]["volumes"] if volume["name"] == "config")

    def create_pods(self) -> None:
        """Only the API server gets them. Nothing runs."""
        claim = {"name": "data", "emptyDir": {}}
        spec = self.template["spec"] | {"volumes": [claim, *self.template["spec"]["volumes"]]}
        pods = [{"apiVersion": "v1", "kind": "Pod", "metadata": {"name": pod}, "spec": spec} for pod in self.pods]
        run("kubectl", "create", "-f", "-", stdin="".join(map(json.dumps, pods)))

    def set_ready(self, *ordinals: int) -> None:
        for ordinal, pod in enumerate(self.pods):
            status = {"status": {"conditions": [{"type": "Ready", "status": str(ordinal in ordinals)}]}}
            run("kubectl", "patch", "pod", pod, "--subresource=status", "--patch", json.dumps(status))

    def spec(self, pod: str, container: Any = None) -> Spec:
        """Writes the pod's volumes. Only its claim keeps its content."""
        container = container or self.container
        fields = {"metadata.name": pod}
        variables = {
            one["name"]: one["value"] if "value" in one else fields[one["valueFrom"]["fieldRef"]["fieldPath"]]
            for one in container["env"]
        }
        words = container["command"] + container.get("args", [])
        spec = Spec(pod, [re.sub(r"\$\((\w+)\)", lambda found: variables[found[1]], word) for word in words], variables)
        sources = {claim["metadata"]["name"]: claim_of(pod) for claim in self.set.get("volumeClaimTemplates", [])}
        for volume in self.template["spec"]["volumes"]:
            shutil.rmtree(f"volumes/{pod}/{volume['name']}", ignore_errors=True)
            source = sources[volume["name"]] = directory(f"volumes/{pod}/{volume['name']}")
            for name, text in self.files(volume).items():
                (source / name).write_text(text)
        for mount in container["volumeMounts"]:
            (spec.read_only if mount.get("readOnly") else spec.writable)[mount["mountPath"]] = sources[mount["name"]]
        return spec

    def files(self, volume: Any) -> dict[str, str]:
        if "configMap" in volume:
            return dict(self.objects["ConfigMap", volume["configMap"]["name"]].get("data", {}))
        if "secret" in volume:
            secret = self.secret(volume["secret"]["secretName"])
            return {item["path"]: secret[item["key"]] for item in volume["secret"]["items"]}
        assert "emptyDir" in volume, volume
        return {}

    def probe(self, engine: Engine, pod: str, kind: str) -> None:
        engine.check_alive()
        request = self.container[f"{kind}Probe"]["httpGet"]
        get(engine.address(pod), self.ports[request["port"]], request["path"])


def claim_of(pod: str) -> Path:
    """A new ext4 volume is not empty."""
    return directory(f"claims/{pod}/lost+found").parent
