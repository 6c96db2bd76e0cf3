"""Measures a mirror of Apache Kafka beside MirrorMaker 2. It prints the figures, and judges none. Use a release build on an idle machine.

Each cluster has one node. MirrorMaker 2 has its defaults, and copies into a second Apache Kafka. Java's CPU time leaves out its
compilers and the warm-up. The delay runs from a producer's send to a consumer, so it includes the source's own delay.
"""
import statistics
import time
from collections.abc import Callable
from contextlib import closing
from typing import Any
from urllib.request import urlopen

from confluent_kafka import OFFSET_END, KafkaException, TopicPartition

from brokers import write
from consumers import consumer
from harness import PATIENCE_S, case, equal, eventually, main, reach, say
from mirrors import GROUPS, Mirror, create_topic, kafka_and_broker
from processes import KAFKA, Broker, Kafka, address_of, command_line, temporary_folder, write_properties
from systems import System, java, producer
from workloads import cpu_seconds

TOPIC, PARTITIONS = "load", 4
RECORD_BYTES, RECORDS_A_SECOND = 1_000, 20_000
WARM_UP_S, CPU_S, DELAY_S = 15, 15, 8
MANY_PARTITIONS = 1_000
IDLE_PARTITIONS, IDLE_S = 2_000, 30
# A failback: the common records, those that only the old primary has, and those that only the standby has.
TOPIC_MB, DIVERGED_MB, NEWER_MB = 10_000, 10, 1_000
LARGE_RECORD_BYTES, RECORDS_PER_FLUSH = 50_000, 1_000
AUTHORIZER = ["authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "allow.everyone.if.no.acl.found=true"]
INTERNAL_TOPICS = ["checkpoints.topic", "heartbeats.topic", "offset-syncs.topic", "offset.storage", "status.storage", "config.storage"]


def delays(at: str) -> str:
    """Reads the new records of one partition."""
    found, end = [], time.monotonic() + DELAY_S
    with closing(consumer(at, isolation="read_uncommitted")) as reader:
        reader.assign([TopicPartition(TOPIC, 0, OFFSET_END)])
        while time.monotonic() < end:
            message = reader.poll(PATIENCE_S)
            assert message is not None and not message.error(), f"no record has come: {message and message.error()}"
            found.append(1000 * time.time() - message.timestamp()[1])
    ms = statistics.quantiles(found, n=100)
    return f"p50 {ms[49]:.0f} ms, p99 {ms[98]:.0f} ms"


def measure(name: str, source: Any, at: str, processes: list[Any]) -> float:
    """Loads the source, and gives the CPU seconds of the processes for each GB that arrives at this address."""
    with closing(consumer(at, isolation="read_uncommitted")) as probe:
        def copied() -> int:
            try:
                return sum(probe.get_watermark_offsets(TopicPartition(TOPIC, one), PATIENCE_S)[1] for one in range(PARTITIONS))
            except KafkaException as error:
                raise AssertionError(f"the topic is not copied: {error}") from error

        def clocks_at(count: int) -> tuple[int, float, float]:
            """Asks seldom, because each request costs the target time."""
            def seldom() -> int:
                time.sleep(0.5)
                return copied()

            return reach(seldom, count, load.wait_until), sum(map(cpu_seconds, processes)), time.monotonic()

        write(source.at, TOPIC, 1)
        eventually(lambda: equal(TOPIC in probe.list_topics(timeout=PATIENCE_S).topics, True, "whether the topic is copied"))
        eventually(lambda: equal(copied(), 1, "copied records"))
        load = System(source, [KAFKA, "tool", "kafka-producer-perf-test", "--topic", TOPIC,
                               "--command-property", f"bootstrap.servers={source.at}",
                               "--num-records", str(10**9), "--record-size", str(RECORD_BYTES),
                               "--throughput", str(RECORDS_A_SECOND)], None)
        first, cpu_before, began = clocks_at(WARM_UP_S * RECORDS_A_SECOND)
        last, cpu_after, ended = clocks_at(first + CPU_S * RECORDS_A_SECOND)
    gb = (last - first) * RECORD_BYTES / 1e9
    cost = (cpu_after - cpu_before) / gb
    say(f"figure: {name}: {cost:.2f} s of CPU for each GB, at {1000 * gb / (ended - began):.1f} MB/s")
    say(f"figure: {name}: delay at the target {delays(at)}; at the source {delays(source.at)} (goal for the lag: p99 100 ms)")
    load.kill()
    return cost


def our_cost() -> float:
    with kafka_and_broker(*GROUPS) as (source, target):
        create_topic(source.at, TOPIC, PARTITIONS)
        with Mirror(source.at, target):
            return measure("our mirror", source, target.at, [target])


def mirror_makers_cost() -> float:
    with kafka_and_broker(*GROUPS) as (source, _):
        target = source.at_end.enter_context(Kafka(source.folder / "target", *GROUPS, name="target"))
        create_topic(source.at, TOPIC, PARTITIONS)
        settings = {"clusters": "a,b", "a.bootstrap.servers": source.at, "b.bootstrap.servers": target.at,
                    "a->b.enabled": "true", "a->b.topics": TOPIC, "b->a.emit.heartbeats.enabled": "false",
                    "replication.policy.class": "org.apache.kafka.connect.mirror.IdentityReplicationPolicy",
                    "replication.factor": 1, **{f"{name}.replication.factor": 1 for name in INTERNAL_TOPICS}}
        file = write_properties(source.folder / "mirror-maker.properties", settings)
        # The optimising compiler stays on.
        words = [word for word in java(source, "mirror-maker") if not word.startswith("-XX:")]
        maker = System(source, [*words, "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
                                "org.apache.kafka.connect.mirror.MirrorMaker", file], None)
        return measure("MirrorMaker 2 and its target", source, target.at, [maker, target])


@case
def cpu_and_lag_at_20_mb_a_second() -> None:
    say(f"figure: our CPU time is {our_cost() / mirror_makers_cost():.2f} of theirs (goal: 0.2)")


def fill_partitions(source: Any, partitions: int) -> None:
    """Creates the topic with one record in each partition."""
    create_topic(source.at, TOPIC, partitions)
    writer = producer(source)
    for partition in range(partitions):
        writer.produce(TOPIC, "record", partition=partition)
    equal(writer.flush(4 * PATIENCE_S), 0, "unsent records")


def await_records(mirror: Mirror, count: int) -> None:
    """Waits as long as the copy grows."""
    reach(lambda: sum(mirror.ends().values()), count)


@case
def a_cut_over_of_1000_partitions() -> None:
    with kafka_and_broker(*GROUPS, *AUTHORIZER) as (source, target):
        fill_partitions(source, MANY_PARTITIONS)
        # A fence would lock everyone out of a topic that has no other ACL.
        command_line("-b", source.at, "acl", "add", "User:*", "all", "topic", TOPIC)
        with closing(consumer(source.at, isolation="read_uncommitted")) as reader:
            offsets = [TopicPartition(TOPIC, one, 1) for one in range(MANY_PARTITIONS)]
            reader.commit(offsets=offsets, asynchronous=False)
        with Mirror(source.at, target) as mirror:
            await_records(mirror, MANY_PARTITIONS)
            began = time.monotonic()
            mirror.do("stop", "--fence-source", "--execute")
            stopped = time.monotonic()
            write(target.at, TOPIC, 1)
            say(f"figure: the cut-over of {MANY_PARTITIONS} partitions takes {stopped - began:.2f} s, and the first write "
                f"ends {time.monotonic() - stopped:.2f} s later (goal: 5 s)")


@case
def an_idle_mirror_of_2000_partitions() -> None:
    with kafka_and_broker(*GROUPS) as (source, target):
        fill_partitions(source, IDLE_PARTITIONS)

        def idle(name: str, wait: Callable[[float], object]) -> None:
            wait(WARM_UP_S)
            before = cpu_seconds(source)
            wait(IDLE_S)
            say(f"figure: with {name}, the source needs {cpu_seconds(source) - before:.2f} s of CPU in {IDLE_S} s")

        with closing(consumer(source.at, isolation="read_uncommitted")) as reader:
            reader.assign([TopicPartition(TOPIC, one, 1) for one in range(IDLE_PARTITIONS)])
            idle("an idle librdkafka consumer", lambda seconds: equal(reader.poll(seconds), None, "a record"))
        member = System(source, [KAFKA, "tool", "kafka-console-consumer", "--bootstrap-server", source.at, "--topic", TOPIC,
                                 "--group", "idle"], None)
        member.wait_until(lambda: equal(command_line("-b", source.at, "group", "describe", "idle")["groups"][0]["state"], "Stable", "the group"))
        idle("an idle Java consumer", time.sleep)
        member.kill()
        idle("no client", time.sleep)
        with Mirror(source.at, target) as mirror:
            await_records(mirror, IDLE_PARTITIONS)
            idle("an idle mirror", time.sleep)
            mirror.do("alter", "--config", f"mirror.sync.interval.ms={1000 * IDLE_S}")
            idle(f"an idle mirror that syncs every {IDLE_S} s", time.sleep)


def write_mb(site: Any, count: int) -> int:
    """Returns the number of records."""
    writer, value = producer(site), bytes(LARGE_RECORD_BYTES)
    records = count * 10**6 // LARGE_RECORD_BYTES
    for number in range(1, records + 1):
        writer.produce(TOPIC, value, partition=number % PARTITIONS)
        if number % RECORDS_PER_FLUSH == 0 or number == records:
            equal(writer.flush(PATIENCE_S), 0, "unsent records")
    return records


@case
def a_failback_of_10_gb() -> None:
    metrics = address_of("metrics")
    with (temporary_folder() as first, Broker(first, f"metrics.listener={metrics}").serving() as primary,
          temporary_folder() as second, Broker(second, name="standby").serving() as standby):
        create_topic(primary.at, TOPIC, PARTITIONS)
        with Mirror(primary.at, standby) as mirror:
            records = write_mb(primary, TOPIC_MB)
            await_records(mirror, records)
            mirror.do("stop", "--force", "--execute")
        write_mb(primary, DIVERGED_MB)
        records += write_mb(standby, NEWER_MB)
        began = time.monotonic()
        with Mirror(standby.at, primary, "--reverse") as mirror:
            mirror.do("recover", "--execute")
            await_records(mirror, records)
            mirror.do("stop", "--execute")
        with urlopen(f"http://{metrics}/metrics", timeout=PATIENCE_S) as page:
            fetched = sum(int(line.split()[-1]) for line in page if line.startswith(b"headwater_mirror_bytes_total"))
        say(f"figure: a failback of {TOPIC_MB} MB fetches {fetched / 1e6:.1f} MB for {NEWER_MB} MB of newer values, "
            f"and takes {time.monotonic() - began:.1f} s (goal: 1 % more)")


if __name__ == "__main__":
    main()
