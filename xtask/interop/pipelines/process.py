"""The whole platform in one process, on its default settings."""
import json
import os
import threading
import time
from decimal import Decimal
from pathlib import Path
from typing import Any, NamedTuple, Self

from confluent_kafka import IsolationLevel, KafkaException, TopicPartition
from confluent_kafka.admin import AdminClient, OffsetSpec

from brokers import FIRST_PORT
from connectors.process import PATIENCE_S, Program, send, until
from sql.process import Server

# All seeds share one status for so long, because it costs the platform more than their rows do.
STATUS_AGE_MAX_S = 1.5


class Sql(Server):
    """The client of a SQL server that another process contains."""

    def __init__(self, port: int) -> None:
        self.port, self.url = port, f"http://127.0.0.1:{port}"

    def complaints(self, statement: str) -> list[str]:
        """Runs a statement, and gives its error or its warnings."""
        status, text = self.send("/ksql", {"ksql": statement}, PATIENCE_S)
        return [str(it) for entity in json.loads(text) for it in entity.get("warnings", [])] if status == 200 else [f"{status} {text}"]

    def table(self, name: str, columns: str = "*") -> list[dict[str, Any]]:
        """All rows by a pull query. Only a DOUBLE becomes a float."""
        status, text = self.send("/query-stream", {"sql": f"SELECT {columns} FROM {name};"}, PATIENCE_S)
        assert status == 200, f"the pull query fails: {status} {text}"
        head, *rows = [json.loads(line, parse_float=Decimal) for line in text.splitlines()]
        assert all(isinstance(it, list) for it in rows), f"the pull query fails: {rows[-1]}"
        kinds = list(zip(head["columnNames"], head["columnTypes"]))
        return [{name.lower(): float(it) if kind == "DOUBLE" and it is not None else it for (name, kind), it in zip(kinds, row)} for row in rows]


class Status(NamedTuple):
    """`asked` is the time before the requests. Connectors go by their names, and queries by their sinks."""

    asked: float
    connectors: dict[str, Any]
    queries: dict[str, Any]


class Platform(Program):
    """Only the main thread may start it, because it dies with the thread that has started it."""

    def __init__(self, folder: Path) -> None:
        self.at, self.registry, self.connect, self.sql = f"127.0.0.1:{FIRST_PORT}", FIRST_PORT + 20, FIRST_PORT + 21, Sql(FIRST_PORT + 22)
        self.lock, self.newest = threading.Lock(), Status(0, {}, {})
        ports = {"broker": FIRST_PORT, "registry": self.registry, "connect": self.connect, "sql": self.sql.port}
        command = ["setpriv", "--pdeathsig", "KILL", os.environ["HEADWATER_PLATFORM"], "--without", "rest,console",
                   *(f"--{name}-listen={port}" for name, port in ports.items()), f"--set=log.dirs={folder}/data", "--set=metrics.listener="]
        super().__init__("the platform", command, folder, FIRST_PORT)

    def serving(self) -> Self:
        self.call(self.registry, "GET /subjects")
        self.admin = AdminClient({"bootstrap.servers": self.at, "log_level": 0})
        self.call(self.connect, "GET /connectors")
        self.call(self.sql.port, "POST /ksql", {"ksql": "LIST QUERIES;"})
        return self

    def call(self, port: int, request: str, body: object = None) -> Any:
        """Repeats the request until it succeeds."""
        def attempt() -> Any:
            self.must_live()
            return send(port, request, body)

        return until(attempt)

    def has_open_transaction(self, topic: str, partitions: int) -> bool:
        wanted = {TopicPartition(topic, it): OffsetSpec.latest() for it in range(partitions)}
        try:
            written, stable = (sum(it.result().offset for it in self.admin.list_offsets(wanted, isolation_level=level).values())
                               for level in (IsolationLevel.READ_UNCOMMITTED, IsolationLevel.READ_COMMITTED))
        except KafkaException:
            return False
        return bool(stable < written)

    def status(self, not_before: float) -> Status:
        with self.lock:
            if self.newest.asked < max(not_before, time.monotonic() - STATUS_AGE_MAX_S):
                asked = time.monotonic()
                connectors = self.call(self.connect, "GET /connectors?expand=status")
                queries = self.call(self.sql.port, "POST /ksql", {"ksql": "LIST QUERIES EXTENDED;"})[0]["queryDescriptions"]
                self.newest = Status(asked, {name: it["status"] for name, it in connectors.items() if "status" in it},
                                     {it["sinks"][0].lower(): it for it in queries})
            return self.newest
