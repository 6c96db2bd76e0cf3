"""Apache Kafka is mirrored while nodes on both sides are killed, and running applications move across.

Each case starts its own clusters. The log has the mirror's description at each failure.
"""
import json
import os
import signal
from collections.abc import Callable
from typing import Any

from confluent_kafka import Consumer, KafkaException
from confluent_kafka.admin import AdminClient

from brokers import kcat, write
from harness import PATIENCE_S, case, equal, eventually, main, same_records, say
from mirrors import GROUPS, QUICK, Mirror, create_topic, kafka_and_broker
from paid_orders import Orders
from processes import Kafka, Registry
from systems import Input, java, new_topic, producer
from under_fire import PARTITIONS, Client, three_nodes

OFTEN = ["--config", "mirror.sync.interval.ms=200"]
COMPACTED = {"cleanup.policy": "compact", "segment.ms": "300", "min.cleanable.dirty.ratio": "0.01"}
KEYS = 7
# A frozen node accepts connections and never answers, so a question is given up after this time.
ANSWER_S = 3
# The verifiable producer's shutdown hook closes the client while the main thread may be sending. Such a record is never written.
CLOSED = {"Cannot perform operation after producer has been closed", "Producer closed while send in progress",
          "Producer closed while allocating memory"}

# Partition, offset, timestamp, key and value.
Record = tuple[int, int, int, str, str]


def records(at: str, name: str, isolation: str = "read_uncommitted") -> list[Record]:
    lines = kcat(at, "-C", "-t", name, "-e", "-q", "-o", "beginning", "-X", f"isolation.level={isolation}",
                 "-f", "%p|%o|%T|%k|%s\\n").splitlines()
    fields = [line.split("|") for line in lines]
    equal([one for one in fields if len(one) != 5], [], "complaints of kcat")
    return sorted((int(partition), int(offset), int(time), key, value) for partition, offset, time, key, value in fields)


def newest(found: list[Record]) -> dict[str, Record]:
    return {record[3]: record for record in found}


def assert_compacted(at: str) -> None:
    """Reads one record, because the end of a growing topic may never be reached."""
    first = kcat(at, "-C", "-t", "compacted", "-q", "-o", "beginning", "-c", "1", "-f", "%o")
    assert first != "0", "the first record is still there"


class Load:
    """Idempotent, transactional and compacted records, each kind in a topic of its own."""

    def __init__(self, kafka: Kafka, cluster: Any) -> None:
        create_topic(kafka.at, "idempotent", len(PARTITIONS))
        create_topic(kafka.at, "transactional", len(PARTITIONS))
        create_topic(kafka.at, "compacted", 1, config=COMPACTED)
        reconnects = {"reconnect.backoff.max.ms": 500}
        self.writer = producer(kafka, {**reconnects, "compression.type": "lz4"})
        # A transaction stays open while one of our nodes and Kafka restart. Its timeout would fence the producer.
        self.teller = producer(kafka, {**reconnects, "transactional.id": "teller", "transaction.timeout.ms": 600_000})
        self.teller.init_transactions(PATIENCE_S)
        self.inputs = [Input(cluster, self.write), Input(cluster, self.transact, pause_s=0.05)]

    def write(self, number: int) -> None:
        self.writer.produce("idempotent", str(number), partition=number % len(PARTITIONS))
        self.writer.produce("compacted", str(number), f"key-{number % KEYS}")

    def transact(self, number: int) -> None:
        """Aborts each third transaction."""
        self.teller.begin_transaction()
        for partition in PARTITIONS:
            self.teller.produce("transactional", str(number), partition=partition)
        self.teller.flush(PATIENCE_S)
        try:
            (self.teller.commit_transaction if number % 3 else self.teller.abort_transaction)()
        except KafkaException as error:
            if not error.args[0].txn_requires_abort():
                raise
            self.teller.abort_transaction()

    def end(self) -> range:
        numbers, _ = [one.end() for one in self.inputs]
        equal(self.writer.flush(PATIENCE_S), 0, "unsent records")
        return numbers


def wait_for_progress(mirror: Mirror) -> None:
    """Waits until each partition of `Load` has grown in our cluster."""
    def ends() -> dict[tuple[str, int], int]:
        found = mirror.ends()
        equal((len(found), all(found.values())), (2 * len(PARTITIONS) + 1, True), f"partitions with records in {found}")
        return found

    before = eventually(ends)
    eventually(lambda: equal([key for key, end in ends().items() if end <= before[key]], [], "partitions that stand still"))


@case
def records_keep_their_offsets_through_kills_on_both_sides() -> None:
    with three_nodes() as cluster, Kafka(cluster.folder / "kafka", *QUICK) as kafka:
        load = Load(kafka, cluster)
        # The mirror has to begin in a log with gaps.
        eventually(lambda: assert_compacted(kafka.at))
        with Mirror(kafka.at, cluster, *OFTEN) as mirror:
            wait_for_progress(mirror)
            # Node 1 also copies topics and offsets.
            cluster.kill(1)
            wait_for_progress(mirror)
            say("SIGKILL to Apache Kafka")
            kafka.kill()
            # A cluster is not healthy while its mirror's source is down.
            cluster.start(1, health=("--brokers-only",))
            kafka.start()
            wait_for_progress(mirror)
            cluster.kill(2)
            cluster.start(2)
            wait_for_progress(mirror)
            numbers = load.end()
            mirror.cut_over()

            counts = []
            for isolation in ["read_uncommitted", "read_committed"]:
                for name in ["idempotent", "transactional"]:
                    theirs = records(kafka.at, name, isolation)
                    same_records(records(cluster.at, name, isolation), theirs, f"{name} with {isolation}")
                    counts.append(len(theirs))
                # Each side compacts at its own pace. The value of each record is its offset.
                ours = records(cluster.at, "compacted", isolation)
                equal(newest(ours), newest(records(kafka.at, "compacted", isolation)), "the newest records")
                equal([one for one in ours if one[1] != int(one[4])], [], "compacted records that have moved")
            equal(counts[0], len(numbers), "idempotent records")
            assert counts[1] > counts[3] > 0, f"transactions were not both aborted and committed: {counts}"


def assert_in_sync(at: str, replicas: list[int]) -> None:
    """Asks with a new client, which knows only this node. Later clients must not learn of the frozen one."""
    admin = AdminClient({"bootstrap.servers": at, "broker.address.family": "v4"})
    try:
        metadata = admin.list_topics(timeout=ANSWER_S)
    except KafkaException as error:
        raise AssertionError(f"{at} has not answered: {error}") from error
    in_sync = [sorted(one.isrs) for one in metadata.topics["orders"].partitions.values()] if "orders" in metadata.topics else []
    equal((sorted(metadata.brokers), in_sync), ([*replicas, 3], [replicas]), "the brokers and the in-sync replicas")


@case
def an_unclean_election_at_the_source_fails_the_partition() -> None:
    with kafka_and_broker("--nodes", "3", *QUICK) as (source, target):
        first, second, _ = source.pids()
        third = source.address(3)
        create_topic(source.at, "orders", 1, replica_assignment=[[1, 2]], config={"unclean.leader.election.enable": "true"})
        write(source.at, "orders", 10)
        # A node that has missed its short session is out of sync, and the write does not wait for it.
        eventually(lambda: assert_in_sync(source.at, [1, 2]))
        os.kill(second, signal.SIGSTOP)
        eventually(lambda: [assert_in_sync(at, [1]) for at in [source.at, third]])
        write(source.at, "orders", 10)
        written = records(source.at, "orders")
        with Mirror(third, target, *OFTEN) as mirror:
            eventually(lambda: equal(mirror.ends(), {("orders", 0): 20}))
            os.kill(first, signal.SIGKILL)
            os.kill(second, signal.SIGCONT)
            mirror.wait_for_state("FAILED")
            same_records(records(target.at, "orders"), written, "the kept copy")
            mirror.do("recover", "--execute")
            eventually(lambda: equal(mirror.ends(), {("orders", 0): 10}))
            same_records(records(target.at, "orders"), written[:10], "the new copy")


@case
def our_registry_takes_over_the_mirrored_schemas() -> None:
    def register(registry: Registry, subject: str) -> int:
        schema = json.dumps({"type": "record", "name": subject, "fields": []})
        return registry.call(f"/subjects/{subject}/versions", {"schema": schema})["id"]

    with kafka_and_broker(*QUICK) as (source, target):
        with Registry(source.at) as old:
            old.serving()
            equal([eventually(lambda subject=subject: register(old, subject)) for subject in ["order", "payment"]], [1, 2])
            payment = old.call("/schemas/ids/2")
        with Mirror(source.at, target, *OFTEN) as mirror:
            mirror.wait_for_state("MIRRORING")
            with Registry(target.at) as new:
                new.serving()
                eventually(lambda: equal(new.call("/schemas/ids/2"), payment))
                status, text = new.send("/subjects/refund/versions", {"schema": '"string"'})
                assert status >= 400 and "mirror" in text, f"a write before the stop: {status} {text}"
                mirror.cut_over()
                equal(eventually(lambda: register(new, "refund")), 3, "the next id")


@case
def kafka_streams_moves_across_exactly_once() -> None:
    with kafka_and_broker(*QUICK) as (source, target):
        words, settings = java(source, "streams"), source.folder / "streams.properties"
        settings.write_text("session.timeout.ms=6000\nheartbeat.interval.ms=500\n")
        orders = Orders([new_topic(source, replicas=1) for _ in range(4)])

        def run_on(side: Any, first: int) -> tuple[Any, Callable[[], int]]:
            """Gives the application once it works, and a function that ends its input."""
            writer = producer(side)
            feed = Input(side, lambda number: orders.write(writer, first + number), pause_s=0.02)
            streams = orders.start(side, words, "classic", settings)
            streams.wait_for_progress()

            def end() -> int:
                count = len(feed.end())
                equal(writer.flush(PATIENCE_S), 0, "unsent records")
                return first + count

            return streams, end

        with Mirror(source.at, target, *OFTEN) as mirror:
            streams, end = run_on(source, 0)
            # The cut-over has to wait until Kafka has aborted the transaction and emptied the group.
            streams.kill_in_a_transaction()
            count = end()
            mirror.cut_over()
            streams, end = run_on(target, count)
            streams.must_give(orders.output(range(end())))


def start_java(side: Any, event: str, name: str, *words: str) -> Client:
    """Gives a verifiable client once it has printed the event."""
    client = side.at_end.enter_context(Client(name, "--bootstrap-server", side.at, "--topic", "java", *words))

    def check() -> None:
        client.must_live()
        assert client.named(event), f"{name} at {side.at} has not printed {event}: {client.said()[-300:]}"

    eventually(check)
    say(f"{name} at {side.at} has printed {event}")
    return client


class Applications:
    """A producer and a group of the Java client, and the same of librdkafka. Each list has offsets and values by partition."""

    def __init__(self, side: Any) -> None:
        settings = side.folder / "producer.properties"
        settings.write_text(f"enable.idempotence=true\nretries={2**31 - 1}\n")
        # One after the other, because on busy cores the traffic of a running client starves a virtual machine that is starting.
        self.java_consumer = start_java(side, "partitions_assigned", "kafka-verifiable-consumer", "--group-id", "java",
                                        "--group-protocol", "consumer", "--reset-policy", "earliest", "--verbose")
        self.java_producer = start_java(side, "producer_send_success", "kafka-verifiable-producer", "--acks", "-1",
                                        "--throughput", "100", "--repeating-keys", "30", "--command-config", str(settings))
        self.written: list[list[tuple[int, int]]] = [[] for _ in PARTITIONS]
        self.read: list[list[tuple[int, int]]] = [[] for _ in PARTITIONS]
        self.writer = producer(side)
        self.reader = Consumer({"bootstrap.servers": side.at, "broker.address.family": "v4", "group.id": "librdkafka",
                                "auto.offset.reset": "earliest", "auto.commit.interval.ms": 200})
        self.reader.subscribe(["librdkafka"])
        self.writing, self.reading = Input(side, self.write), Input(side, self.poll, pause_s=0)

    def write(self, number: int) -> None:
        def note(error: object, message: Any) -> None:
            assert error is None, error
            self.written[message.partition()].append((message.offset(), number))

        self.writer.produce("librdkafka", str(number), partition=number % len(PARTITIONS), on_delivery=note)
        self.writer.poll(0)

    def poll(self, _: int) -> None:
        if (message := self.reader.poll(0.1)) is not None:
            assert not message.error(), message.error()
            self.read[message.partition()].append((message.offset(), int(message.value())))

    def produced(self) -> list[list[tuple[int, int]]]:
        return self.java_producer.records("producer_send_success") + self.written

    def consumed(self) -> list[list[tuple[int, int]]]:
        return self.java_consumer.records("record_data") + self.read

    def end_consumers(self) -> None:
        self.java_consumer.end()
        self.reading.end()
        self.reader.close()

    def end_producers(self) -> None:
        self.java_producer.end()
        equal([one for one in self.java_producer.named("producer_send_error") if one["message"] not in CLOSED][:3], [], "failed sends")
        self.writing.end()
        equal(self.writer.flush(PATIENCE_S), 0, "unsent records")


def wait_for_more(lists: Callable[[], list[list[tuple[int, int]]]], what: str) -> None:
    wanted = [len(one) + 10 for one in lists()]
    eventually(lambda: equal([min(len(one), count) for one, count in zip(lists(), wanted, strict=True)], wanted, what))


@case
def java_and_librdkafka_clients_move_across_with_nothing_lost_or_repeated() -> None:
    with kafka_and_broker(*GROUPS) as (source, target):
        for name in ["java", "librdkafka"]:
            create_topic(source.at, name, len(PARTITIONS))
        with Mirror(source.at, target, *OFTEN) as mirror:
            old = Applications(source)
            wait_for_more(old.consumed, "records read from Kafka")
            old.end_consumers()
            # The groups will find these records only in our cluster.
            wait_for_more(old.produced, "records written to Kafka")
            old.end_producers()
            mirror.cut_over()
            new = Applications(target)
            wait_for_more(new.produced, "records written to our broker")
            new.end_producers()

            def check() -> None:
                for read, later, written, more in zip(old.consumed(), new.consumed(), old.produced(), new.produced(), strict=True):
                    same_records(read + later, written + more, "the records that a group has read")

            eventually(check)
            new.end_consumers()
            check()


if __name__ == "__main__":
    main()
