"""What the rounds of disaster recovery share: clusters of one broker, a load of orders in Avro, and librdkafka as their judge."""
import json
import threading
from collections import Counter
from typing import Any, NamedTuple

from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient

from consumers import read_to_end
from harness import LONG_PATIENCE_S, PATIENCE_S, equal, eventually, run, say
from processes import CLI

PARTITIONS = 3
REGIONS = ["north", "east", "south", "west"]
# Each phase writes at least so many orders, and so many are written while the standby is frozen.
ORDERS_PER_PHASE = 500
# About 200 orders a second. A debug build must keep up with this rate.
PAUSE_S = 0.005
SMALL_LAG = 2_000
# The members of a killed cluster's groups expire soon after its restart.
QUICK_BROKER = ["group.streams.initial.rebalance.delay.ms=0", "group.streams.min.session.timeout.ms=1000",
                "group.streams.session.timeout.ms=6000", "group.streams.min.heartbeat.interval.ms=100",
                "group.streams.heartbeat.interval.ms=500", "group.initial.rebalance.delay.ms=0",
                "group.min.session.timeout.ms=1000", "offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1"]
QUICK_MIRROR = ["--config", "mirror.sync.interval.ms=500", "--config", "mirror.cutover.quiet.ms=1000"]
ORDER = {"type": "record", "name": "Order",
         "fields": [{"name": "id", "type": "long"}, {"name": "region", "type": "string"}, {"name": "amount", "type": "long"}]}
# These belong to one cluster, and are not mirrored.
LOCAL_TOPICS = ("__consumer_offsets", "__transaction_state", "__share_group_state", "__diverged.")


class Record(NamedTuple):
    partition: int
    offset: int
    timestamp: int
    key: bytes | None
    value: bytes | None

    def number(self) -> int:
        return int(self.key or b"")


def order(number: int) -> tuple[int, str, int]:
    return number, REGIONS[number % len(REGIONS)], number * 7 % 100


def avro_long(number: int) -> bytes:
    encoded, rest = bytearray(), number << 1
    while rest > 0x7F:
        encoded.append(rest & 0x7F | 0x80)
        rest >>= 7
    return bytes([*encoded, rest])


def encode(schema_id: int, number: int) -> bytes:
    _, region, amount = order(number)
    return b"\0" + schema_id.to_bytes(4) + avro_long(number) + avro_long(len(region)) + region.encode() + avro_long(amount)


class Site:
    """What an operator and the clients do with a cluster."""

    name: str
    at: str

    def client(self, more: dict[str, Any]) -> dict[str, Any]:
        return {"bootstrap.servers": self.at, "log_level": 0, **more}

    def do(self, *words: str) -> str:
        printed: str = run([CLI, "-b", self.at, *words], timeout=10 * PATIENCE_S)
        say(f"{self.name}: headwater {' '.join(words)}\n{printed}")
        return printed

    def topics(self) -> dict[str, int]:
        found = AdminClient(self.client({})).list_topics(timeout=PATIENCE_S).topics
        return {name: len(it.partitions) for name, it in found.items()}

    def read(self, topic: str, isolation: str = "read_committed") -> list[Record]:
        messages = read_to_end(self.at, topic, self.topics()[topic], isolation)
        return sorted(Record(it.partition(), it.offset(), it.timestamp()[1], it.key(), it.value()) for it in messages)

    def follow(self, source: "Site", *words: str) -> list[str]:
        """Returns the topics that have a conflict."""
        printed = self.do("mirror", "create", source.name, "--source", source.at, *words, *QUICK_MIRROR, "-o", "json")
        return [it["subject"] for it in json.loads(printed)["findings"] if it["kind"] == "conflict"]

    def await_copy(self, source: "Site") -> None:
        """Waits until the copy has all topics, and has once reached the end of each."""
        def check() -> None:
            described = json.loads(run([CLI, "-b", self.at, "mirror", "describe", source.name, "-o", "json"]))
            wanted = {name: "MIRRORING" for name in source.topics() if not name.startswith(LOCAL_TOPICS)}
            equal({it["name"]: it["state"] for it in described["topics"]}, wanted, f"the topics of {self.name}")
            assert described["lag"] is not None and described["lag"] < SMALL_LAG, f"the lag is {described['lag']}"

        eventually(check, LONG_PATIENCE_S)


class Orders:
    """What the producers have written, and the answers that they have got."""

    def __init__(self) -> None:
        self.count, self.schema_id = 0, 0
        self.acknowledged: set[int] = set()

    def read_all(self, site: Site) -> list[Record]:
        """Fails unless the site has each acknowledged order once. The load must have ended."""
        records = site.read("orders")
        numbers = Counter(it.number() for it in records)
        equal(sorted(self.acknowledged - set(numbers))[:10], [], "acknowledged orders that are missing")
        equal([number for number, count in numbers.items() if count > 1][:10], [], "orders that are there twice")
        return records


class Load:
    """Writes orders to one cluster until it is ended."""

    def __init__(self, site: Site, orders: Orders, may_retry: bool = True) -> None:
        self.orders, self.ended = orders, threading.Event()
        self.errors: list[object] = []
        self.producer = Producer(site.client({"linger.ms": 50, **({"enable.idempotence": True} if may_retry else {"retries": 0})}))
        self.thread = threading.Thread(target=self.write, daemon=True)
        self.thread.start()

    def write(self) -> None:
        def note(error: object, message: Any) -> None:
            if error is None:
                self.orders.acknowledged.add(int(message.key()))
            else:
                self.errors.append(error)

        while not self.ended.wait(PAUSE_S):
            self.orders.count += 1
            self.producer.produce("orders", encode(self.orders.schema_id, self.orders.count), str(self.orders.count), on_delivery=note)
            self.producer.poll(0)

    def await_orders(self) -> None:
        wanted = len(self.orders.acknowledged) + ORDERS_PER_PHASE
        eventually(lambda: equal(min(len(self.orders.acknowledged), wanted), wanted, "acknowledged orders"), LONG_PATIENCE_S)

    def end(self, is_clean: bool) -> None:
        self.ended.set()
        self.thread.join()
        if not is_clean:
            self.producer.purge()
        equal(self.producer.flush(PATIENCE_S), 0, "unsent orders")


def assert_equal(one: Site, other: Site) -> None:
    """Neither cluster may take writes."""
    topics = {name: count for name, count in one.topics().items() if not name.startswith(LOCAL_TOPICS)}
    equal({name: count for name, count in other.topics().items() if not name.startswith(LOCAL_TOPICS)}, topics, "the topics")
    for name in topics:
        for isolation in ("read_committed", "read_uncommitted"):
            ours, theirs = one.read(name, isolation), other.read(name, isolation)
            equal(sorted(set(ours) ^ set(theirs))[:3], [], f"the records of {name} that only one cluster has, with {isolation}")
