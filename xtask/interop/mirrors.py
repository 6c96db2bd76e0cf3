"""A mirror of Apache Kafka, which a round drives with our command line."""
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, Self

from confluent_kafka.admin import AdminClient, NewTopic

from harness import PATIENCE_S, equal, eventually, run, say
from processes import CLI, Broker, Kafka, command_line, temporary_folder

NAME = "old"
GROUPS = ["group.initial.rebalance.delay.ms=0", "offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1"]
# Kafka soon gives up a killed node and a killed client's transaction, and compacts at once.
QUICK = [*GROUPS, "broker.heartbeat.interval.ms=500", "broker.session.timeout.ms=3000", "log.cleaner.backoff.ms=200",
         "transaction.abort.timed.out.transaction.cleanup.interval.ms=500"]


class Mirror:
    """`target.at` has the addresses of our running nodes. If the block fails, the log gets the mirror's description."""

    def __init__(self, source: str, target: Any, *words: str) -> None:
        self.target = target
        self.do("create", "--source", source, "--config", "mirror.cutover.quiet.ms=500", *words)

    def do(self, command: str, *words: str) -> None:
        say(f"mirror {command}: {run([CLI, '-b', self.target.at, 'mirror', command, NAME, *words])}")

    def describe(self) -> Any:
        return command_line("-b", self.target.at, "mirror", "describe", NAME)

    def ends(self) -> dict[tuple[str, int], int]:
        return {(topic["name"], one["partition"]): one["end"] or 0
                for topic in self.describe()["topics"] for one in topic["partitions"]}

    def wait_for_state(self, state: str) -> None:
        eventually(lambda: equal({topic["state"] for topic in self.describe()["topics"]}, {state}, "the topics' states"))

    def cut_over(self) -> None:
        self.do("stop", "--execute")
        equal(self.describe()["state"], "STOPPED", "the mirror's state")
        self.do("verify", "--deep")

    def __enter__(self) -> Self:
        return self

    def __exit__(self, failure: object, *_: object) -> None:
        if failure:
            done = subprocess.run([CLI, "-b", self.target.at, "mirror", "describe", NAME, "-o", "json"],
                                  capture_output=True, text=True, timeout=2 * PATIENCE_S, check=False)
            say(f"the mirror at the failure: {done.stdout}{done.stderr}")


def create_topic(at: str, name: str, partitions: int, **options: Any) -> None:
    admin = AdminClient({"bootstrap.servers": at, "broker.address.family": "v4"})
    admin.create_topics([NewTopic(name, partitions, **options)], operation_timeout=PATIENCE_S)[name].result()


@contextmanager
def kafka_and_broker(*words: str) -> Iterator[tuple[Kafka, Broker]]:
    """Gives Apache Kafka, started with these words, and one broker of ours."""
    with temporary_folder() as folder, Broker(folder, *GROUPS).serving() as broker, Kafka(folder / "kafka", *words) as kafka:
        broker.at_end.callback(lambda: say(f"our broker's log\n{broker.said()}"))
        yield kafka, broker
