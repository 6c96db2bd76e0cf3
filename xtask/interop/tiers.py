"""What the rounds of tiered storage share: SeaweedFS on loopback, the settings for it, and `headwater tier`."""
import json
import os
import subprocess
from functools import cache
from pathlib import Path
from typing import Any

from harness import AT_END, PATIENCE_S, equal, topic
from processes import Broker, Server, command_line

KEY, SECRET, REGION = "connect", "connect-secret", "us-east-1"
# Such a topic soon has its records only in the store.
TIERED = ["remote.storage.enable=true", "retention.ms=-1", "local.retention.ms=1000"]
# The brokers inherit it, so no proxy of the machine gets their requests.
os.environ["NO_PROXY"] = os.environ["no_proxy"] = "127.0.0.1"


@cache
def s3_port() -> int:
    """Starts the one server of all cases."""
    server = AT_END.enter_context(Server("s3"))
    server.start()
    return server.port


class Prefix:
    """A new prefix in the server's bucket."""

    def __init__(self) -> None:
        self.name, self.port = topic("tier"), s3_port()

    def settings(self, port: int | None = None, secret: str = SECRET) -> dict[str, object]:
        store = {"system.enable": "true", "url": f"s3://lake/{self.name}", "endpoint": f"http://127.0.0.1:{port or self.port}",
                 "region": REGION, "access.key.id": KEY, "secret.access.key": secret}
        return {**{f"remote.log.storage.{key}": value for key, value in store.items()},
                "remote.log.manager.task.interval.ms": 500}

    def broker(self, folder: Path, secret: str = SECRET) -> Broker:
        return Broker(folder, self.settings(secret=secret)).serving()

    def url(self, key: str) -> str:
        return f"http://127.0.0.1:{self.port}/lake/{self.name}/{key}"

    def curl(self, *words: str, body: bytes = b"") -> bytes:
        login = ["--aws-sigv4", f"aws:amz:{REGION}:s3", "-u", f"{KEY}:{SECRET}", "-H", "x-amz-content-sha256:UNSIGNED-PAYLOAD"]
        return subprocess.run(["curl", "-fsS", "--fail-early", "--noproxy", "*", *login, *words], input=body,
                              stdout=subprocess.PIPE, timeout=PATIENCE_S, check=True).stdout

    def put(self, key: str, body: bytes) -> None:
        self.curl("-X", "PUT", "-H", "Content-Type: application/octet-stream", "--data-binary", "@-", self.url(key), body=body)

    def segments(self, at: str, name: str) -> list[str]:
        """The keys of the batches of partition 0, as its manifest has them."""
        folder = f"topics/{name}/{partitions(at, name)[0]['tier_id']}/0"
        manifest = json.loads(self.curl(self.url(f"{folder}/manifest.json")))
        return [f"{folder}/{one['base']:020}-{one['term']}.log" for one in manifest["segments"]]


def directory_store(path: Path) -> dict[str, object]:
    """Creates the directory, and returns the settings of brokers that upload to it within seconds."""
    path.mkdir()
    return {"remote.log.storage.system.enable": "true", "remote.log.storage.url": path.as_uri(), "log.retention.check.interval.ms": 1000,
            "log.initial.task.delay.ms": 0, "remote.log.manager.task.interval.ms": 500, "remote.log.segment.max.upload.interval.ms": 3000}


def create_tiered(at: str, name: str, count: int, *configs: str) -> None:
    words = [f"--config={one}" for one in ["remote.storage.enable=true", "retention.ms=-1", *configs]]
    command_line("-b", at, "topic", "create", name, "-p", count, *words)


def status(at: str, *names: str) -> Any:
    """The timeout is short, because a frozen node accepts connections and never answers."""
    return command_line("-b", at, "--timeout", "6s", "tier", "status", *names)


def partitions(at: str, name: str) -> list[Any]:
    """Fails unless each leader has its manifest."""
    found = status(at, name)["partitions"]
    equal([one for one in found if one["remote_end"] is None], [], "partitions without a manifest")
    return found


def remote_ends(at: str, name: str) -> list[int]:
    return [one["remote_end"] for one in partitions(at, name)]


def assert_only_remote(at: str, name: str, end: int) -> None:
    equal([(one["local_start"], one["remote_end"]) for one in partitions(at, name)], [(end, end)], "the local start and the remote end")
