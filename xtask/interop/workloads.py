"""One broker, on which the same topologies run in Kafka Streams and in `headwater-streams`.

HEADWATER_WORKLOADS names a build of the example `workloads`. Without it, cargo builds one.
"""
import functools
import os
import time
from contextlib import contextmanager
from pathlib import Path

from confluent_kafka import Consumer, TopicPartition

from harness import run
from processes import Broker, command_line, temporary_folder
from processes.program import cpu_ticks
from systems import System, java

ROOT = Path(__file__).parents[2]
PARTITIONS = 4
HOUR_MS = 3_600_000
# A group begins at once, keeps standbys, and soon gives up a killed copy.
GROUPS = ["group.streams.initial.rebalance.delay.ms=0", "group.streams.num.standby.replicas=1",
          "group.streams.min.session.timeout.ms=6000", "group.streams.session.timeout.ms=6000",
          "group.streams.min.heartbeat.interval.ms=500", "group.streams.heartbeat.interval.ms=500"]


@functools.cache
def our_program():
    if "HEADWATER_WORKLOADS" in os.environ:
        return os.environ["HEADWATER_WORKLOADS"]
    run(["cargo", "build", "--release", "--manifest-path", ROOT / "Cargo.toml", "-p", "headwater-streams", "--example", "workloads"],
        timeout=1_200)
    return Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")) / "release/examples/workloads"


class Workloads:
    """The broker's address, a folder, and the programs that run there."""

    def __init__(self, broker):
        self.at, self.folder, self.at_end = broker.at, broker.folder, broker.at_end
        self.hour_ms = int(time.time() * 1000) // HOUR_MS * HOUR_MS - HOUR_MS

    @functools.cached_property
    def java(self):
        # The optimising compiler stays on, because these programs run for long.
        return [word for word in java(self, "rust-streams") if not word.startswith("-XX:")]

    def load(self, topic, records, keys, value_bytes=100, form="text"):
        run([*self.java, "Load", self.at, topic, *map(str, [records, keys, value_bytes, self.hour_ms]), form], timeout=600)

    def start(self, side, workload, application, *settings, copy=0):
        state = f"state.dir={self.folder}/state-{side}-{copy}"
        program = [*self.java, "Workloads"] if side == "java" else [our_program()]
        return System(self, [*program, workload, self.at, application, state, *settings], None)

    def end(self, topic):
        """Adds up the topic's high watermarks."""
        consumer = Consumer({"bootstrap.servers": self.at, "group.id": "ends", "isolation.level": "read_uncommitted"})
        self.at_end.callback(consumer.close)
        return sum(consumer.get_watermark_offsets(TopicPartition(topic, number), 60)[1] for number in range(PARTITIONS))

    def progress(self, application, *topics):
        """Gives a function that adds up the application's committed offsets."""
        consumer = Consumer({"bootstrap.servers": self.at, "group.id": application, "isolation.level": "read_uncommitted"})
        self.at_end.callback(consumer.close)
        partitions = [TopicPartition(topic, number) for topic in topics for number in range(PARTITIONS)]
        return lambda: sum(max(one.offset, 0) for one in consumer.committed(partitions, 60))


@contextmanager
def site_with(*topics):
    with temporary_folder() as folder, Broker(folder, *GROUPS).serving() as broker:
        for topic in topics:
            command_line("-b", broker.at, "topic", "create", topic, "-p", PARTITIONS)
        yield Workloads(broker)


def cpu_seconds(system):
    """User and system time, without Java's compilers."""
    process = Path(f"/proc/{system.pid}")
    threads = [stat.read_text() for stat in process.glob("task/*/stat")]
    compilers = sum(cpu_ticks(stat) for stat in threads if "CompilerThre" in stat)
    return (cpu_ticks((process / "stat").read_text()) - compilers) / os.sysconf("SC_CLK_TCK")
