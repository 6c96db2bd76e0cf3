"""Foreign clients read a tiered topic after leader kills, a frozen leader and an outage of the bucket, and after a restore.

The bucket is SeaweedFS. The oracle is the producer's list of acknowledged records.
"""
import socket
import socketserver
import threading
import time
from collections.abc import Callable
from contextlib import closing, suppress
from functools import partial
from pathlib import Path
from typing import Any

from confluent_kafka import KafkaException, TopicPartition

from brokers import kcat, read, write
from consumers import consumer
from harness import PATIENCE_S, case, contains, equal, eventually, main, run, same_records, say
from java_tools import tool
from mirrors import QUICK
from processes import AUTO_JOIN, CLI, VOTERS, Cluster, command_line, temporary_folder
from systems import Input, producer
from tiers import Prefix, assert_only_remote, create_tiered, partitions, status
from under_fire import PARTITIONS, own_settings

TOPIC = "clicks"
# Partition, offset, timestamp and value. The value begins with "v", the partition and the transaction's number.
Record = tuple[int, int, int, str]


class Proxy(socketserver.ThreadingTCPServer):
    """One node's way to the bucket. It calls `before_manifest` once, before it passes a write of a manifest on."""

    daemon_threads, request_queue_size = True, 128

    def __init__(self, target: int) -> None:
        super().__init__(("127.0.0.1", 0), Relay)
        self.target, self.is_down = target, False
        self.before_manifest: list[Callable[[], None]] = []
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def pump(self, source: socket.socket, sink: socket.socket) -> None:
        with suppress(OSError):
            while (data := source.recv(1 << 16)) and not self.is_down:
                if data.startswith(b"PUT ") and b"/0/manifest.json" in data.partition(b"\r\n")[0]:
                    with suppress(IndexError):
                        self.before_manifest.pop()()
                sink.sendall(data)
        for one in (source, sink):
            with suppress(OSError):
                one.shutdown(socket.SHUT_RDWR)


class Relay(socketserver.BaseRequestHandler):
    server: Proxy

    def handle(self) -> None:
        with socket.create_connection(("127.0.0.1", self.server.target)) as bucket:
            for one in (bucket, self.request):
                one.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            answers = threading.Thread(target=self.server.pump, args=[bucket, self.request], daemon=True)
            answers.start()
            self.server.pump(self.request, bucket)
            answers.join()


class TieredCluster(Cluster):
    """Each node reaches the bucket through a proxy of its own."""

    def __init__(self, prefix: Prefix) -> None:
        super().__init__(AUTO_JOIN, *QUICK, own=lambda node: own_settings(node) | prefix.settings(self.proxies[node].server_address[1]))
        self.proxies = {node: self.at_end.enter_context(Proxy(prefix.port)) for node in VOTERS}
        for proxy in self.proxies.values():
            self.at_end.callback(proxy.shutdown)

    def leader(self) -> int:
        """That of partition 0."""
        return eventually(lambda: partitions(self.at, TOPIC))[0]["leader"]

    def wait_for_uploads(self) -> None:
        """Waits until each leader has deleted from its disk a segment that is not uploaded yet."""
        before = [one["remote_end"] for one in eventually(lambda: partitions(self.at, TOPIC))]
        eventually(lambda: equal([one for one, end in zip(partitions(self.at, TOPIC), before, strict=True) if one["local_start"] <= end],
                                 [], "partitions that stand still"))


class Load:
    """Transactions over all partitions, of which each third is aborted."""

    def __init__(self, cluster: Cluster) -> None:
        # The timestamps are ahead of those of the markers, so a search by time finds only records.
        self.first_ms = int(1000 * time.time()) + 1_800_000
        self.acknowledged: list[Record] = []
        self.committed: set[int] = set()
        self.writer = producer(cluster, {"transactional.id": "teller", "reconnect.backoff.max.ms": 500, "socket.timeout.ms": 3000,
                                         "request.timeout.ms": 3000, "topic.metadata.refresh.interval.ms": 1000,
                                         "socket.connection.setup.timeout.ms": 3000})
        self.writer.init_transactions(PATIENCE_S)
        self.input = Input(cluster, self.transact, pause_s=0.02)

    def note(self, error: object, message: Any) -> None:
        if error is None:
            self.acknowledged.append((message.partition(), message.offset(), message.timestamp()[1], message.value().decode()))

    def transact(self, number: int) -> None:
        self.writer.begin_transaction()
        try:
            for partition in PARTITIONS:
                for index in range(2):
                    self.writer.produce(TOPIC, f"v {partition} {number} {index} {'x' * 300}", partition=partition,
                                        timestamp=self.first_ms + 2 * number + index, on_delivery=self.note)
            self.writer.flush(PATIENCE_S)
            if number % 3:
                self.writer.commit_transaction()
                self.committed.add(number)
                return
        except KafkaException as error:
            say(f"transaction {number} has failed: {error}")
        # This raises the error again if it was fatal.
        self.writer.abort_transaction()

    def is_committed(self, record: Record) -> bool:
        return int(record[3].split()[2]) in self.committed

    def wait_for_commits(self) -> None:
        wanted = len(self.committed) + 10
        eventually(lambda: equal(min(len(self.committed), wanted), wanted, f"commits (the error is {self.input.error})"))


def by_librdkafka(at: str, isolation: str) -> list[Record]:
    lines = kcat(at, "-C", "-t", TOPIC, "-e", "-q", "-o", "beginning", "-X", f"isolation.level={isolation}", "-X", "check.crcs=true",
                 "-f", "%p|%o|%T|%s\\n").splitlines()
    equal([line for line in lines if line.count("|") != 3], [], "complaints of kcat")
    records = [(int(partition), int(offset), int(ms), value) for partition, offset, ms, value in (line.split("|") for line in lines)]
    return sorted(records, key=lambda one: one[0])


def by_java(at: str, isolation: str, count: int) -> list[str]:
    lines = tool("kafka-console-consumer", "--bootstrap-server", at, "--topic", TOPIC, "--from-beginning", "--isolation-level", isolation,
                 "--max-messages", str(count), "--timeout-ms", str(1000 * PATIENCE_S)).splitlines()
    return sorted((line for line in lines if line.startswith("v ")), key=lambda line: line.split()[1])


def freeze_during_an_upload(cluster: TieredCluster) -> None:
    """The old leader's write of the manifest reaches the bucket after those of the new leader."""
    node, frozen, thawed = cluster.leader(), threading.Event(), threading.Event()
    broker = cluster.running.pop(node)
    cluster.at_end.callback(thawed.set)

    def hold() -> None:
        broker.freeze()
        frozen.set()
        thawed.wait()

    cluster.proxies[node].before_manifest.append(hold)
    assert frozen.wait(PATIENCE_S), f"node {node} writes no manifest"
    say(f"node {node} is frozen")
    eventually(lambda: equal(cluster.leader() == node, False, "whether the frozen node leads"))
    cluster.wait_for_uploads()
    thawed.set()
    broker.thaw()
    cluster.running[node] = broker
    cluster.wait_for_health()


def cut_the_bucket_off(cluster: TieredCluster, load: Load) -> None:
    say("the bucket is down")
    for proxy in cluster.proxies.values():
        proxy.is_down = True
    eventually(lambda: contains(run([CLI, "-b", cluster.at, "cluster", "health"], fails=True), "cannot use the store", "last about"))
    load.wait_for_commits()
    # A leader that was elected during the outage has no manifest.
    first = eventually(lambda: status(cluster.at, TOPIC))["partitions"][0]["local_start"]
    with closing(consumer(cluster.at, isolation="read_uncommitted")) as reader:
        reader.assign([TopicPartition(TOPIC, 0, first)])
        message = reader.poll(PATIENCE_S)
        assert message is not None and not message.error(), f"no local record is served: {message and message.error()}"
        equal(message.offset(), min(one[1] for one in load.acknowledged if one[0] == 0 and one[1] >= first), "the first local record")
    for proxy in cluster.proxies.values():
        proxy.is_down = False
    cluster.wait_for_health()
    cluster.wait_for_uploads()


def read_whole(at: str, load: Load) -> dict[str, list[Record]]:
    acknowledged, found = sorted(load.acknowledged), {}
    committed = [one for one in acknowledged if load.is_committed(one)]
    assert len(acknowledged) > len(committed) > 0, "transactions were not both aborted and committed"
    # The last markers follow the producer's answer.
    eventually(lambda: same_records(by_librdkafka(at, "read_committed"), committed, "committed records"))
    found["read_committed"], found["read_uncommitted"] = committed, by_librdkafka(at, "read_uncommitted")
    # A failed transaction may have left records that were never acknowledged.
    known = set(acknowledged)
    same_records([one for one in found["read_uncommitted"] if one in known or load.is_committed(one)], acknowledged, "all records")
    for isolation, records in found.items():
        same_records(by_java(at, isolation, len(records)), [one[3] for one in records], f"Java with {isolation}")
    first = [one for one in found["read_uncommitted"] if one[0] == 0]
    with closing(consumer(at, isolation="read_uncommitted")) as reader:
        for _, offset, ms, _ in first[::len(first) // 7]:
            equal(reader.offsets_for_times([TopicPartition(TOPIC, 0, ms)], PATIENCE_S)[0].offset, offset, f"the offset at {ms}")
    return found


def assert_no_new_topic(at: str, reason: str) -> None:
    contains(run([CLI, "-b", at, "topic", "create", "refused", "--config=remote.storage.enable=true"], fails=True), reason)


def restore(prefix: Prefix, found: dict[str, list[Record]], uploaded: list[int]) -> None:
    with temporary_folder() as folder, prefix.broker(folder) as broker:
        eventually(lambda: contains(status(broker.at)["brokers"][0]["problem"] or "", "belongs to the cluster"))
        assert_no_new_topic(broker.at, "belongs to the cluster")
        contains(run([CLI, "-b", broker.at, "tier", "restore", "--execute"], fails=True), "--take-over")
        command_line("-b", broker.at, "tier", "restore", "--take-over", "--execute")
        ends = [one["remote_end"] for one in eventually(lambda: partitions(broker.at, TOPIC))]
        equal([max(pair) for pair in zip(ends, uploaded, strict=True)], ends, "the restored ends")
        for isolation, records in found.items():
            same_records(by_librdkafka(broker.at, isolation), [one for one in records if one[1] < ends[one[0]]], f"restored, {isolation}")
        write(broker.at, TOPIC, 1)
        equal(kcat(broker.at, "-C", "-t", TOPIC, "-p", "0", "-q", "-o", str(ends[0]), "-c", "1", "-f", "%o %s"), f"{ends[0]} record 0")


@case
def a_topic_stays_whole_through_faults_and_a_restore() -> None:
    prefix = Prefix()
    with TieredCluster(prefix) as cluster:
        cluster.start(*VOTERS)
        create_tiered(cluster.at, TOPIC, len(PARTITIONS), "local.retention.bytes=4096")
        load = Load(cluster)
        cluster.wait_for_uploads()
        for _ in range(2):
            node = cluster.leader()
            cluster.kill(node)
            cluster.wait_for_uploads()
            cluster.start(node)
        freeze_during_an_upload(cluster)
        cut_the_bucket_off(cluster, load)
        load.input.end()
        found = read_whole(cluster.at, load)
        equal(command_line("-b", cluster.at, "tier", "verify")["problems"], [])
        uploaded = [one["remote_end"] for one in eventually(lambda: partitions(cluster.at, TOPIC))]
    restore(prefix, found, uploaded)


def read_up_to_damage(damage: Callable[[Prefix, str, bytes], object]) -> None:
    """A consumer stops at the bad segment, and goes on when the object is back."""
    prefix = Prefix()
    seen: list[str] = []
    with temporary_folder() as folder, prefix.broker(folder) as broker, closing(consumer(broker.at, isolation="read_uncommitted")) as reader:
        create_tiered(broker.at, TOPIC, 1, "local.retention.bytes=0")
        for end in [10, 20, 30]:
            write(broker.at, TOPIC, 10)
            eventually(partial(assert_only_remote, broker.at, TOPIC, end))
        key = prefix.segments(broker.at, TOPIC)[1]
        sound, written = prefix.curl(prefix.url(key)), 3 * [f"record {number}" for number in range(10)]
        damage(prefix, key, sound)
        contains(run([CLI, "-b", broker.at, "tier", "verify"], fails=True), key, "1 problem")

        def assert_read(count: int) -> None:
            seen.extend(one.value().decode() for one in reader.consume(100, 0.1) if not one.error())
            equal(seen, written[:count])

        reader.assign([TopicPartition(TOPIC, 0, 0)])
        eventually(lambda: contains(partitions(broker.at, TOPIC)[0]["problem"] or "", key))
        eventually(partial(assert_read, int(Path(key).name.split("-")[0])))
        prefix.put(key, sound)
        eventually(partial(assert_read, len(written)))


@case
def a_deleted_object_is_an_error_with_its_name() -> None:
    read_up_to_damage(lambda prefix, key, _: prefix.curl("-X", "DELETE", prefix.url(key)))


@case
def a_changed_object_is_an_error_with_its_name() -> None:
    read_up_to_damage(lambda prefix, key, sound: prefix.put(key, sound.replace(b"record", b"Record", 1)))


@case
def wrong_credentials_are_named_and_lose_nothing() -> None:
    prefix, setting = Prefix(), "remote.log.storage.access.key.id"
    written = [f"record {number}" for number in range(10)]
    with temporary_folder() as folder:
        with prefix.broker(folder) as broker:
            create_tiered(broker.at, TOPIC, 1, "local.retention.bytes=0")
            equal(broker.stop(), 0, "the exit status")
        with prefix.broker(folder, secret="wrong-hunter2") as broker:
            write(broker.at, TOPIC, len(written))
            eventually(lambda: contains(run([CLI, "-b", broker.at, "cluster", "health"], fails=True), setting))
            assert_no_new_topic(broker.at, setting)
            equal(read(broker.at, TOPIC), written)
            assert "hunter2" not in broker.said() + str(status(broker.at)), "the secret is shown"
        with prefix.broker(folder) as broker:
            eventually(partial(assert_only_remote, broker.at, TOPIC, len(written)))
            equal(read(broker.at, TOPIC), written)


if __name__ == "__main__":
    main()
