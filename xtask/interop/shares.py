"""A share group with a topic of its own, and Java's share consumers as its members."""
import functools
import subprocess
import uuid
from pathlib import Path
from typing import Any, Self

from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewTopic, ResourceType

from harness import PATIENCE_S, bootstrap, equal, eventually, topic
from java_tools import HOME


def client_settings(at: str) -> dict[str, Any]:
    return {"bootstrap.servers": at, "broker.address.family": "v4"}


class Queue:
    """The group begins at the earliest record. `settings` are further settings of the group."""

    def __init__(self, partitions: int = 1, settings: dict[str, str] | None = None, at: str = bootstrap()) -> None:
        self.at, self.topic, self.group, self.partitions = at, topic("jobs"), topic("workers"), partitions
        admin = AdminClient(client_settings(at))
        wanted = {"share.auto.offset.reset": "earliest", **(settings or {})}
        entries = [ConfigEntry(key, value, incremental_operation=AlterConfigOpType.SET) for key, value in wanted.items()]
        change = ConfigResource(ResourceType.GROUP, self.group, incremental_configs=entries)
        admin.incremental_alter_configs([change])[change].result()
        # A broker that knows the topic also knows the settings, because they are older.
        admin.create_topics([NewTopic(self.topic, partitions)], operation_timeout=PATIENCE_S)[self.topic].result()

    def write(self, values: range, commit: bool | None = None) -> None:
        """Writes one batch to each partition. With `commit` it does so in a transaction, which it commits or aborts."""
        transactional = {} if commit is None else {"transactional.id": self.topic}
        producer = Producer({**client_settings(self.at), "enable.idempotence": True, "linger.ms": 10_000, **transactional})
        # A producer that learns the partitions during the flush may split the batch.
        eventually(lambda: equal(len(producer.list_topics(self.topic, PATIENCE_S).topics[self.topic].partitions), self.partitions))
        if transactional:
            producer.init_transactions(PATIENCE_S)
            producer.begin_transaction()
        errors = []
        for value in values:
            producer.produce(self.topic, str(value), partition=value % self.partitions, on_delivery=lambda error, _: errors.append(error))
        producer.flush(PATIENCE_S)
        equal(errors, [None] * len(values), "the results of the writes")
        if transactional:
            (producer.commit_transaction if commit else producer.abort_transaction)(PATIENCE_S)


@functools.cache
def java() -> subprocess.Popen[str]:
    """One virtual machine holds all members. It ends with its standard input."""
    words = ["java", "-Xmx256m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", f"-Dlog4j2.configurationFile={HOME}/log4j2.yaml",
             "-cp", f"{HOME}/libs/*", Path(__file__).parent / "members" / "ShareMembers.java"]
    return subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1)


class Member:
    """A `KafkaShareConsumer`. A delivery is a pair of the record's value and its delivery count.

    Each of its polls asks for records once. A poll that begins just as an earlier one's records arrive returns those, and locks
    more in the background. So by default one poll lasts until records come.
    """

    def __init__(self, queue: Queue, limit: int | None = None, poll_ms: int = 1000 * PATIENCE_S) -> None:
        self.name, self.poll_ms = uuid.uuid4().hex, poll_ms
        strict = ["share.acquire.mode=record_limit", f"max.poll.records={limit}"] if limit else []
        self.do("open", queue.topic, f"bootstrap.servers={queue.at}", f"group.id={queue.group}", "client.id=java-member", *strict)

    def do(self, *words: str) -> list[str]:
        print(self.name, *words, file=java().stdin)
        answer = java().stdout.readline().split()
        if answer[:1] != ["ok"]:
            raise RuntimeError(f"{words[0]}: {' '.join(answer) or 'Java has ended'}")
        return answer[1:]

    def poll(self) -> list[tuple[int, ...]]:
        return [tuple(map(int, word.split(":"))) for word in self.do("poll", str(self.poll_ms))]

    def take(self) -> list[tuple[int, ...]]:
        """Polls until records come."""
        def some() -> list[tuple[int, ...]]:
            deliveries = self.poll()
            assert deliveries, "no record has come"
            return deliveries

        return eventually(some)

    def answer(self, *types: str) -> None:
        equal(self.do("ack", *types), [], "the errors of the acknowledgement")

    def accept(self, count: int) -> list[tuple[int, ...]]:
        """Accepts records until it has at least so many."""
        found: list[tuple[int, ...]] = []
        while len(found) < count:
            deliveries = self.take()
            self.answer(*["ACCEPT"] * len(deliveries))
            found += deliveries
        return found

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.do("close")
