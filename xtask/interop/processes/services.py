"""Services that run alone, each in a process of its own."""
import json
import tempfile
from collections.abc import Callable, Sequence
from decimal import Decimal
from http.client import HTTPConnection
from pathlib import Path
from typing import Any, Self

from harness import LONG_PATIENCE_S, PATIENCE_S, equal, eventually
from processes.broker import Node
from processes.http import Endpoint, send
from processes.ports import port_of
from processes.program import PLATFORM, Program, Settings, set_flags, write_properties

# With these settings, the tasks of a killed worker move within seconds.
QUICK_WORKER = {"session.timeout.ms": 5000, "heartbeat.interval.ms": 300, "scheduled.rebalance.max.delay.ms": 0,
                "offset.flush.interval.ms": 500, "consumer.session.timeout.ms": 5000, "consumer.heartbeat.interval.ms": 300,
                "consumer.metadata.max.age.ms": 1000, "consumer.allow.auto.create.topics": "false"}


class Service(Program, Endpoint):
    """Services with the same name have the same port."""

    def __init__(self, kind: str, name: str, brokers: str, *settings: Settings) -> None:
        Endpoint.__init__(self, port_of(name))
        command = [PLATFORM, kind, "--bootstrap-server", brokers, "--listen", self.url, *set_flags(*settings)]
        super().__init__(name, command, Path.cwd())

    def serving(self) -> Self:
        def check() -> None:
            self.must_live()
            self.call("/")

        eventually(check)
        return self


class Registry(Service):
    def __init__(self, brokers: str, *settings: Settings, name: str = "registry") -> None:
        super().__init__("registry", name, brokers, *settings)

    def leads(self) -> bool:
        return "\nheadwater_registry_is_leader 1" in self.send("/metrics", seconds=2)[1]

    def leading(self) -> Self:
        self.wait_until(lambda: equal(self.leads(), True, "whether the registry leads"))
        return self


class RestProxy(Service):
    def __init__(self, brokers: str, *settings: Settings) -> None:
        super().__init__("rest", "REST proxy", brokers, *settings)

    def create(self, topic: str, partitions: int) -> str:
        """Gives the topic's path in version 3."""
        topics = f"/v3/clusters/{self.call('/v3/clusters')['data'][0]['cluster_id']}/topics"
        status, text = self.send(topics, {"topic_name": topic, "partitions_count": partitions})
        assert status == 201, text
        self.wait_until(lambda: self.call(f"/topics/{topic}/partitions/0/offsets"))
        return f"{topics}/{topic}"


def produce(connection: HTTPConnection, topic: str, form: str, body: bytes) -> Any:
    """Gives a REST proxy's answer of version 2, after a check that Kafka has taken all records."""
    connection.request("POST", f"/topics/{topic}", body, {"Content-Type": f"application/vnd.kafka.{form}.v2+json"})
    answer = json.load(connection.getresponse())
    assert "offsets" in answer and not any(place["error"] for place in answer["offsets"]), answer
    return answer


class Sql(Endpoint):
    """The client of a SQL server."""

    def run(self, statements: str) -> Any:
        return self.call("/ksql", {"ksql": statements})

    def complaints(self, statement: str) -> list[str]:
        """Runs a statement, and gives its error or its warnings."""
        status, text = self.send("/ksql", {"ksql": statement}, LONG_PATIENCE_S)
        return [str(it) for entity in json.loads(text) for it in entity.get("warnings", [])] if status == 200 else [f"{status} {text}"]

    def rows(self, query: str) -> list[Any]:
        status, text = self.send("/query-stream", {"sql": query})
        assert status == 200, f"{query}: {status} {text}"
        return [json.loads(line) for line in text.splitlines()[1:]]

    def table(self, name: str, columns: str = "*") -> list[dict[str, Any]]:
        """All rows by a pull query. Only a DOUBLE becomes a float."""
        status, text = self.send("/query-stream", {"sql": f"SELECT {columns} FROM {name};"}, LONG_PATIENCE_S)
        assert status == 200, f"the pull query fails: {status} {text}"
        head, *rows = [json.loads(line, parse_float=Decimal) for line in text.splitlines()]
        assert all(isinstance(it, list) for it in rows), f"the pull query fails: {rows[-1]}"
        kinds = list(zip(head["columnNames"], head["columnTypes"]))
        return [{name.lower(): float(it) if kind == "DOUBLE" and it is not None else it for (name, kind), it in zip(kinds, row)} for row in rows]


class SqlServer(Service, Sql):
    """Each number has a port of its own."""

    patience_s = 3 * PATIENCE_S

    def __init__(self, brokers: str, service: str, number: int, *settings: Settings) -> None:
        self.state = tempfile.TemporaryDirectory()
        own = {"ksql.service.id": service, "ksql.streams.state.dir": self.state.name, "ksql.internal.topic.replicas": 1}
        super().__init__("sql", f"SQL server {number}", brokers, own, *settings)

    def expect(self, query: str, rows: list[Any]) -> None:
        self.wait_until(lambda: equal(self.rows(query), rows, query))

    def __exit__(self, *_: object) -> None:
        with self.state:
            super().__exit__()


class Worker(Program):
    """A distributed worker of Connect, ours or Java's. The command gets the path of a properties file."""

    patience_s = LONG_PATIENCE_S

    def __init__(self, broker: Node, group: str, *settings: Settings, name: str = "worker", command: Sequence[str] = (PLATFORM, "connect"),
                 on_line: Callable[[str], None] | None = None) -> None:
        self.port, converter = port_of(name), "org.apache.kafka.connect.json.JsonConverter"
        own: dict[str, object] = {"bootstrap.servers": broker.at, "group.id": group, "listeners": f"http://127.0.0.1:{self.port}",
                                  "rest.advertised.host.name": "127.0.0.1", "key.converter": converter, "value.converter": converter}
        for store in ("config", "offset", "status"):
            own |= {f"{store}.storage.topic": f"{group}-{store}", f"{store}.storage.replication.factor": 1}
        file = write_properties(broker.folder / f"worker-{self.port}.properties", own, *settings)
        super().__init__(name, [*command, file], broker.folder, on_line=on_line)

    def call(self, request: str, body: object = None) -> Any:
        """Repeats the request until it succeeds, because a worker refuses requests during a rebalance."""
        return self.wait_until(lambda: send(self.port, request, body))

    def put(self, name: str, config: dict[str, object]) -> None:
        self.call(f"PUT /connectors/{name}/config", {key: str(value) for key, value in config.items()})

    def tasks(self) -> list[dict[str, Any]]:
        """The status of each connector and of each task."""
        statuses = [it["status"] for it in send(self.port, "GET /connectors?expand=status").values() if "status" in it]
        return [{"of": status["name"], **it} for status in statuses for it in [status["connector"], *status["tasks"]]]
