"""The whole platform in one process, on its default settings."""
import threading
import time
from pathlib import Path
from typing import Any, NamedTuple, Self

from confluent_kafka import IsolationLevel, KafkaException, TopicPartition
from confluent_kafka.admin import AdminClient, OffsetSpec

from processes import PLATFORM, Platform, Sql, port_of

# All seeds share one status for so long, because it costs the platform more than their rows do.
STATUS_AGE_MAX_S = 1.5


class Status(NamedTuple):
    """`asked` is the time before the requests. Connectors go by their names, and queries by their sinks."""

    asked: float
    connectors: dict[str, Any]
    queries: dict[str, Any]


class DefaultPlatform(Platform):
    """Only the main thread may start it, because it dies with the thread that has started it."""

    def __init__(self, folder: Path) -> None:
        self.sql, self.lock, self.newest = Sql(port_of("platform sql")), threading.Lock(), Status(0, {}, {})
        super().__init__(folder, services=["registry", "connect", "sql"], program=["setpriv", "--pdeathsig", "KILL", PLATFORM])

    def serving(self) -> Self:
        self.call(self.registry, "GET /subjects")
        self.admin = AdminClient({"bootstrap.servers": self.at, "log_level": 0})
        self.call(self.connect, "GET /connectors")
        self.call(self.sql.port, "POST /ksql", {"ksql": "LIST QUERIES;"})
        return self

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
