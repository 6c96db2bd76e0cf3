"""The platform of one seed, with one topic and the user's clients and commands."""
import json
import os
import subprocess
import time
from collections.abc import Callable
from concurrent.futures import Future
from functools import cached_property
from pathlib import Path
from typing import Any, NamedTuple, TypeVar

from confluent_kafka import (
    OFFSET_BEGINNING,
    Consumer,
    KafkaError,
    KafkaException,
    TopicCollection,
    TopicPartition,
)
from confluent_kafka.admin import (
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    OffsetSpec,
)

from connectors.process import QUICK_WORKER, Program, send

T = TypeVar("T")
TOPIC = "stock"
DEAD_LETTERS = f"{TOPIC}.iceberg-dlq"
# The broker, the registry, the worker and the broker's admin port.
PORTS = 4
# Only a seed that fails waits this long.
PATIENCE_S = 120
BROKER = {"group.initial.rebalance.delay.ms": 0, "group.min.session.timeout.ms": 1000, "auto.create.topics.enable": "false",
          "offsets.topic.num.partitions": 1, "transaction.state.log.num.partitions": 1, "log.initial.task.delay.ms": 0,
          "log.retention.check.interval.ms": 1000, "log.cleaner.backoff.ms": 1000}
TIERING = {"remote.log.storage.system.enable": "true", "remote.log.manager.task.interval.ms": 1000,
           "remote.log.segment.max.upload.interval.ms": 2000}
# Each kill costs one session, but a shorter one expires while the seeds compete for the processor.
SESSION = {"session.timeout.ms": 12_000, "heartbeat.interval.ms": 1000}
WORKER = {**QUICK_WORKER, **SESSION, **{f"consumer.{key}": it for key, it in SESSION.items()}, "iceberg.refresh.interval.ms": 1000}


def wait(check: Callable[[], T]) -> T:
    """Repeats the check while it raises an AssertionError. The pauses grow, because many seeds share the processor."""
    began = time.monotonic()
    while True:
        try:
            return check()
        except (AssertionError, KafkaException):
            if time.monotonic() > began + PATIENCE_S:
                raise
        time.sleep(min(0.3 + (time.monotonic() - began) / 5, 3))


def results(futures: dict[Any, Future]) -> dict[Any, Any]:
    return {key: it.result(PATIENCE_S) for key, it in futures.items()}


class Description(NamedTuple):
    """`starts` and `ends` have an offset for each partition."""

    topic_id: str
    starts: list[int]
    ends: list[int]


class Node(Program):
    def __init__(self, folder: Path, port: int, is_tiered: bool) -> None:
        self.at, self.worker, self.admin_port, self.data = f"127.0.0.1:{port}", port + 2, port + 3, folder / "data"
        self.client = {"bootstrap.servers": self.at, "log_level": 0, "reconnect.backoff.max.ms": 500}
        broker = {**BROKER, "log.dirs": self.data, "metrics.listener": f"127.0.0.1:{self.admin_port}",
                  **({**TIERING, "remote.log.storage.url": f"file://{folder}/store"} if is_tiered else {})}
        (folder / "store").mkdir()
        command = [os.environ["HEADWATER_PLATFORM"], "--without=sql,rest,console", f"--broker-listen={port}", f"--registry-listen={port + 1}",
                   f"--connect-listen={self.worker}", *(f"--set={key}={value}" for key, value in broker.items()),
                   *(f"--connect-set={key}={value}" for key, value in {**WORKER, "iceberg.warehouse": folder / "lake"}.items())]
        super().__init__("the platform", command, folder, port)

    def start(self) -> None:
        self.__dict__.pop("admin", None)
        with (self.folder / "platform.log").open("ab") as log:
            self.spawn(log.fileno())

    def serving(self) -> None:
        def check() -> None:
            self.must_live()
            send(self.worker, "GET /connectors")

        wait(check)

    def stop(self) -> None:
        self.process.terminate()
        self.process.wait(PATIENCE_S)

    @cached_property
    def admin(self) -> AdminClient:
        return AdminClient(self.client)

    def launch(self, *words: str) -> subprocess.Popen[str]:
        worker = [f"--connect=127.0.0.1:{self.worker}"] * (words[0] == "iceberg")
        command = [os.environ["HEADWATER_CLI"], "-b", self.at, *words, *worker, "-o", "json"]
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
        return send(self.worker, f"{method} /connectors/iceberg-{TOPIC}/{path}")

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
