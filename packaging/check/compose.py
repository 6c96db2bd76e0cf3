"""Lets Compose resolve the compose files, and then runs the platform's containers."""

import json
import os
import re
from pathlib import Path
from typing import Any

from containers import Engine, Spec, directory
from support import PACKAGING, ROOT, SERVICES, User, get, rejected, retry, run, step


def resolve(file: str) -> Any:
    return json.loads(run("docker-compose", "-f", PACKAGING / file, "config", "--format", "json"))


def start(engine: Engine, project: Any) -> None:
    """Waits for the health checks, as `up --wait` does."""
    image = (PACKAGING / "Containerfile").read_text()
    entrypoint = json.loads(re.findall(r'ENTRYPOINT (\["/headwater-platform".*)', image)[0])
    checks = []
    for name, service in project["services"].items():
        assert all(port["host_ip"] == "127.0.0.1" for port in service["ports"]), service["ports"]
        spec = Spec(name, entrypoint + (service["command"] or []), service.get("environment", {}))
        spec.writable = {volume["target"]: directory(f"claims/{name}") for volume in service["volumes"]}
        for secret in service.get("secrets", []):
            spec.read_only[secret["target"]] = Path(project["secrets"][secret["source"]]["file"])
        for config in service["configs"]:
            file = spec.read_only[f"/{config['source']}"] = directory(f"volumes/{name}") / config["source"]
            file.write_text(project["configs"][config["source"]]["content"])
        engine.add_name(name, name)
        engine.start(spec)
        checks.append((spec, service["healthcheck"]["test"][1:]))
    for spec, command in checks:
        retry(engine.execute, spec, *command)


def check_allocator() -> None:
    """The image and the units fix glibc's thresholds at the same values."""
    files = ["Containerfile", "headwater-broker.service", "headwater-platform.service"]
    found = [re.findall(r"MALLOC_(?:MMAP|TRIM)_THRESHOLD_=\d+", (PACKAGING / file).read_text()) for file in files]
    assert len(found[0]) == 2 and all(one == found[0] for one in found), found


def check(engine: Engine) -> None:
    check_allocator()
    assert len(resolve("compose.yaml")["services"]) == 3

    step("compose-platform.yaml")
    hashes = set()
    for password in ["earlier", "secret"]:
        os.environ["ADMIN_PASSWORD"] = password
        hashes.add(run("docker-compose", "-f", PACKAGING / "compose-platform.yaml", "config", "--hash=platform"))
    assert len(hashes) == 2, "`up` keeps the container with the earlier password"
    project = resolve("compose-platform.yaml")
    inspected = {key: value for key, value in project["services"]["platform"].items() if key != "deploy"}
    assert "secret" not in json.dumps(inspected), "`docker inspect` shows the password"
    start(engine, project)
    for port, path in SERVICES.items():
        get("platform", port, path)
    rejected("status 401", get, "platform", 9021, "/")
    engine.stop("platform")

    step("compose-secure.yaml, with the secrets that docs/operating/containers.md makes")
    blocks = re.findall(r"```sh\n(.*?)```", (ROOT / "docs/operating/containers.md").read_text(), re.DOTALL)
    (script,) = [block for block in blocks if "openssl req" in block]
    os.environ["SECRETS"] = run("sh", "-e", stdin=f'{script}printf %s "$SECRETS"')
    secrets = Path(os.environ["SECRETS"])
    project = resolve("compose-secure.yaml")
    start(engine, project)
    admin = User(engine.cli, secrets / "ca.pem", "admin", (secrets / "admin-password").read_text().strip())
    admin.log_in_everywhere("kafka-2")
    admin.check_acls("kafka-2")
    brokers = json.loads(admin.kafka("kafka-1:9095", "cluster describe -o json"))["brokers"]
    services = project["services"].values()
    published = [("localhost", int(port["published"])) for one in services for port in one["ports"] if port["target"] == 9095]
    assert [(broker["host"], broker["port"]) for broker in brokers] == published, brokers
    engine.kill_all()
