"""Reads topics with librdkafka."""
from collections.abc import Iterator
from contextlib import closing
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, TopicPartition

from harness import LONG_PATIENCE_S, PATIENCE_S, equal


def consumer(at: str, group: str = "nobody", isolation: str = "read_committed") -> Consumer:
    """It commits nothing by itself, and an offset out of range is an error."""
    return Consumer({"bootstrap.servers": at, "broker.address.family": "v4", "group.id": group, "enable.auto.commit": False,
                     "isolation.level": isolation, "auto.offset.reset": "error", "reconnect.backoff.max.ms": 500,
                     "fetch.queue.backoff.ms": 10, "log_level": 0})


def read_to_end(at: str, topic: str, partitions: int, isolation: str = "read_committed") -> Iterator[Any]:
    settings = {"bootstrap.servers": at, "group.id": "judge", "enable.auto.commit": False, "enable.partition.eof": True, "check.crcs": True,
                "isolation.level": isolation, "fetch.wait.max.ms": 10, "fetch.queue.backoff.ms": 10, "log_level": 0}
    left = set(range(partitions))
    with closing(Consumer(settings)) as reader:
        reader.assign([TopicPartition(topic, it, OFFSET_BEGINNING) for it in left])
        while left:
            message = reader.poll(PATIENCE_S)
            assert message is not None, f"{at} sends nothing for {topic}"
            if error := message.error():
                equal(error.code(), KafkaError._PARTITION_EOF, f"an error of {topic}")
                left.discard(message.partition())
            else:
                yield message


class Records:
    """The committed records of a topic that is still written. Those of one partition are in their order."""

    def __init__(self, at: str, topic: str, metadata_s: float = LONG_PATIENCE_S) -> None:
        self.topic, self.consumer, self.metadata_s = topic, consumer(at), metadata_s
        self.messages: list[Any] = []

    def read(self) -> list[Any]:
        """Adds the records that have arrived. The client retries after errors by itself."""
        if not self.consumer.assignment():
            try:
                found = self.consumer.list_topics(timeout=self.metadata_s).topics.get(self.topic)
            except KafkaException as error:
                raise AssertionError(error) from error
            assert found and found.partitions, f"there is no topic {self.topic}"
            self.consumer.assign([TopicPartition(self.topic, number, OFFSET_BEGINNING) for number in found.partitions])
        while messages := self.consumer.consume(1000, 0):
            self.messages += [it for it in messages if not it.error()]
        return self.messages
