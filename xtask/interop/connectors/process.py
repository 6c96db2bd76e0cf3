"""The processes around connectors, which a round starts, kills and starts again: servers, a broker, and workers."""
import http.client
import json
import os
import re
import socket
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, Self

from harness import run

SERVERS = Path(__file__).parents[2] / "tools/servers"
# Only a round that fails waits this long. A restart of all servers takes minutes on a busy machine.
PATIENCE_S = 420
# With these settings, the tasks of a killed worker move within seconds.
QUICK_WORKER = {"session.timeout.ms": 5000, "heartbeat.interval.ms": 300, "scheduled.rebalance.max.delay.ms": 0,
                "offset.flush.interval.ms": 500, "consumer.session.timeout.ms": 5000, "consumer.heartbeat.interval.ms": 300,
                "consumer.metadata.max.age.ms": 1000, "consumer.allow.auto.create.topics": "false"}


def say(text: str) -> None:
    print(f"== {time.strftime('%H:%M:%S')} {text}", file=sys.stderr, flush=True)


def until(check: Callable[[], Any]) -> Any:
    """Repeats the check until it raises no AssertionError. It leaves the checked processes most of the processor."""
    end = time.monotonic() + PATIENCE_S
    while True:
        began = time.thread_time()
        try:
            return check()
        except AssertionError:
            if time.monotonic() > end:
                raise
        time.sleep(max(0.25, 10 * (time.thread_time() - began)))


def send(port: int, request: str, body: object = None) -> Any:
    """Sends a request such as `GET /connectors` to 127.0.0.1, and gives the answer's JSON."""
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=PATIENCE_S)
    try:
        connection.request(*request.split(), None if body is None else json.dumps(body), {"Content-Type": "application/json"})
        answer = connection.getresponse()
        text = answer.read()
    except (OSError, http.client.HTTPException) as error:
        raise AssertionError(f"{request}: {error!r}") from error
    finally:
        connection.close()
    assert answer.status < 300, f"{request}: {answer.status} {text.decode()}"
    return json.loads(text or "null")


class Server:
    """A server from xtask/tools/servers. Its lease kills it if the round dies."""

    def __init__(self, name: str, *arguments: str) -> None:
        self.name, self.arguments = name, arguments
        self.lease = subprocess.Popen([SERVERS, "lease", name], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True,
                                      start_new_session=True)
        port, self.folder = self.lease.stdout.readline().rstrip("\n").split(" ", 1)
        self.port = int(port)

    def start(self) -> None:
        run([SERVERS, "start", self.name, self.folder, str(self.port), *self.arguments], timeout=None)

    def kill(self) -> None:
        run([SERVERS, "kill", self.name, self.folder], timeout=None)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.lease.communicate()


class Program:
    """A process that listens on a port. Its log goes to the round's log."""

    def __init__(self, name: str, command: list[str], folder: Path, port: int) -> None:
        self.name, self.command, self.folder, self.port = name, command, folder, port
        self.start()

    def start(self) -> None:
        self.spawn(sys.stderr.fileno())

    def spawn(self, output: int) -> None:
        environment = {key: value for key, value in os.environ.items() if not key.startswith(("HEADWATER_", "CONNECT_", "AWS_"))}
        self.process = subprocess.Popen(self.command, stdin=subprocess.DEVNULL, stdout=output, stderr=subprocess.STDOUT, cwd=self.folder,
                                        env=environment)

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def must_live(self) -> None:
        if self.process.poll() is not None:
            raise RuntimeError(f"{self.name} has ended with {self.process.returncode}; the round's log has its output")

    def listening(self) -> Self:
        def check() -> None:
            self.must_live()
            with socket.socket() as probe:
                assert probe.connect_ex(("127.0.0.1", self.port)) == 0, f"{self.name} does not listen"

        until(check)
        return self

    def cpu_s(self) -> float:
        fields = Path(f"/proc/{self.process.pid}/stat").read_text().rpartition(")")[2].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")

    def peak_mb(self) -> float:
        return int(re.findall(r"VmHWM:\s+(\d+)", Path(f"/proc/{self.process.pid}/status").read_text())[0]) * 1024 / 1e6

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()


class Broker(Program):
    """The platform's broker alone."""

    def __init__(self, platform: str, folder: Path, port: int) -> None:
        self.at = f"127.0.0.1:{port}"
        settings = ["metrics.listener=", "group.initial.rebalance.delay.ms=0", "group.min.session.timeout.ms=1000"]
        command = [platform, "broker", "--listen", str(port), *(f"--set={it}" for it in settings)]
        super().__init__("the broker", command, folder, port)


class Worker(Program):
    """A distributed worker, ours or Java's. The command gets the path of a properties file."""

    def __init__(self, command: list[str], broker: Broker, port: int, group: str, settings: dict[str, object]) -> None:
        converter = "org.apache.kafka.connect.json.JsonConverter"
        settings = {"bootstrap.servers": broker.at, "group.id": group, "listeners": f"http://127.0.0.1:{port}",
                    "rest.advertised.host.name": "127.0.0.1", "key.converter": converter, "value.converter": converter, **settings}
        for store in ("config", "offset", "status"):
            settings |= {f"{store}.storage.topic": f"{group}-{store}", f"{store}.storage.replication.factor": 1}
        file = broker.folder / f"worker-{port}.properties"
        file.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
        super().__init__(f"the worker on {port}", [*command, str(file)], broker.folder, port)

    def call(self, request: str, body: object = None) -> Any:
        """Repeats the request until it succeeds, because a worker refuses requests during a rebalance."""
        def attempt() -> Any:
            self.must_live()
            return send(self.port, request, body)

        return until(attempt)

    def put(self, name: str, config: dict[str, object]) -> None:
        self.call(f"PUT /connectors/{name}/config", {key: str(value) for key, value in config.items()})

    def tasks(self) -> list[dict[str, Any]]:
        """The status of each connector and of each task."""
        statuses = [it["status"] for it in send(self.port, "GET /connectors?expand=status").values() if "status" in it]
        return [{"of": status["name"], **it} for status in statuses for it in [status["connector"], *status["tasks"]]]
