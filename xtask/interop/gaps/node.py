"""The platform of one seed, with one topic and the user's clients and commands."""
import json
import subprocess
import time
from concurrent.futures import Future
from functools import cached_property, partial
from pathlib import Path
from typing import Any, NamedTuple, Self

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, TopicCollection, TopicPartition
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, OffsetSpec

from harness import eventually
from processes import CLI, QUICK_GROUPS, QUICK_WORKER, Platform, address_of, send

TOPIC = "stock"
DEAD_LETTERS = f"{TOPIC}.iceberg-dlq"
# Only a seed that fails waits this long.
PATIENCE_S = 120
BROKER = {**QUICK_GROUPS, "auto.create.topics.enable": "false",
          "offsets.topic.num.partitions": 1, "transaction.state.log.num.partitions": 1, "log.initial.task.delay.ms": 0,
          "log.retention.check.interval.ms": 1000, "log.cleaner.backoff.ms": 1000}
TIERING = {"remote.log.storage.system.enable": "true", "remote.log.manager.task.interval.ms": 1000,
           "remote.log.segment.max.upload.interval.ms": 2000}
# Each kill costs one session, but a shorter one expires while the seeds compete for the processor.
SESSION = {"session.timeout.ms": 12_000, "heartbeat.interval.ms": 1000}
WORKER = {**QUICK_WORKER, **SESSION, **{f"consumer.{key}": it for key, it in SESSION.items()}, "iceberg.refresh.interval.ms": 1000}

# The pauses are long, because many seeds share the processor.
wait = partial(eventually, seconds=PATIENCE_S, pause_s=1, errors=(AssertionError, KafkaException))


def results(futures: dict[Any, Future]) -> dict[Any, Any]:
    return {key: it.result(PATIENCE_S) for key, it in futures.items()}


class Description(NamedTuple):
    """`starts` and `ends` have an offset for each partition."""

    topic_id: str
    starts: list[int]
    ends: list[int]


class SeedPlatform(Platform):
    patience_s = PATIENCE_S

    def __init__(self, folder: Path, name: str, is_tiered: bool) -> None:
        self.metrics = address_of(f"{name} metrics")
        (folder / "store").mkdir()
        tiering = {**TIERING, "remote.log.storage.url": f"file://{folder}/store"} if is_tiered else {}
        worker = {f"connect.{key}": value for key, value in {**WORKER, "iceberg.warehouse": folder / "lake"}.items()}
        super().__init__(folder, BROKER, tiering, worker, f"metrics.listener={self.metrics}", services=["registry", "connect"], name=name,
                         log=folder / "platform.log")
        self.client = {"bootstrap.servers": self.at, "log_level": 0, "reconnect.backoff.max.ms": 500}

    def serving(self) -> Self:
        self.__dict__.pop("admin", None)
        self.call(self.connect, "GET /connectors")
        return self

    @cached_property
    def admin(self) -> AdminClient:
        return AdminClient(self.client)

    def launch(self, *words: str) -> subprocess.Popen[str]:
        worker = [f"--connect=127.0.0.1:{self.connect}"] * (words[0] == "iceberg")
        command = [CLI, "-b", self.at, *words, *worker, "-o", "json"]
        return subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)

    def ask(self, *words: str) -> Any:
        """The command's JSON, whatever its exit code is."""
        self.must_live()
        output, errors = self.launch(*words).communicate()
        answer = json.loads(output or "null")
        assert answer is not None and not (isinstance(answer, dict) and answer.get("error")), f"`{' '.join(words)}` fails: {output} {errors}"
        return answer

    def status(self) -> dict[str, Any]:
        found = self.ask("iceberg", "status", TOPIC)
        assert found, "the status lists no table"
        return found[0]

    def connector(self, method: str, path: str) -> Any:
        return send(self.connect, f"{method} /connectors/iceberg-{TOPIC}/{path}")

    def task_states(self) -> list[str]:
        status = self.connector("GET", "status")
        return [it["state"] for it in [status["connector"], *status["tasks"]]]

    def configure(self, settings: dict[str, object]) -> None:
        entries = [ConfigEntry(key, str(value), incremental_operation=AlterConfigOpType.SET) for key, value in settings.items()]
        wait(lambda: results(self.admin.incremental_alter_configs([ConfigResource("topic", TOPIC, incremental_configs=entries)])))

    def has_topic(self, name: str) -> bool:
        return name in wait(lambda: self.admin.list_topics(timeout=PATIENCE_S)).topics

    def describe(self) -> Description:
        def attempt() -> Description:
            topic = results(self.admin.describe_topics(TopicCollection([TOPIC])))[TOPIC]
            partitions = [TopicPartition(TOPIC, it) for it in range(len(topic.partitions))]
            found = [results(self.admin.list_offsets(dict.fromkeys(partitions, spec))) for spec in (OffsetSpec.earliest(), OffsetSpec.latest())]
            return Description(str(topic.topic_id), *([offsets[it].offset for it in partitions] for offsets in found))

        return wait(attempt)

    def serials(self) -> set[int]:
        """The serial numbers of the records that a read_committed consumer gets."""
        found, unread, end = set(), set(range(len(self.describe().ends))), time.monotonic() + PATIENCE_S
        consumer = Consumer({**self.client, "group.id": "nobody", "enable.auto.commit": False, "enable.partition.eof": True,
                             "auto.offset.reset": "earliest", "fetch.wait.max.ms": 50})
        try:
            consumer.assign([TopicPartition(TOPIC, it, OFFSET_BEGINNING) for it in unread])
            while unread:
                assert time.monotonic() < end, f"the consumer does not reach the end of the partitions {unread}"
                for message in consumer.consume(1000, 0.1):
                    if not message.error():
                        found.add(int(dict(message.headers())["serial"]))
                    elif message.error().code() == KafkaError._PARTITION_EOF:
                        unread.discard(message.partition())
        finally:
            consumer.close()
        return found
