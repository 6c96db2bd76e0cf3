"""A cluster grows from 3 to 9 brokers, loses one for good and shrinks again, under transactional load.

The only commands are starts, stops and one drain. librdkafka and the sizes of the segment files judge the result.
Lines that begin with "figure" are measurements, which need an optimised broker and an idle machine.
"""
import random
import subprocess
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor

from confluent_kafka import KafkaException, Producer
from confluent_kafka.admin import AdminClient

from consumers import read_to_end
from harness import PATIENCE_S, case, equal, eventually, main, say
from processes import CLI, VOTERS, Cluster, Settings, clean_environment, command_line, node_address
from tiers import Prefix, create_tiered, partitions

PARTITIONS = 36
BACKLOG_RECORDS, RECORD_BYTES = 60_000, 10_000
WRITE_MAX_S = 5
SETTLE_MAX_S = 600
# The placement counts as final once it has not changed for this long.
STABLE_S = 15
SETTINGS = {"balancer.interval.ms": 1_000, "confluent.balancer.heal.broker.failure.threshold.ms": 10_000}

Key = tuple[str, int]


def rack_and_roles(node: int) -> Settings:
    return {"broker.rack": f"rack-{node % 3}", "process.roles": "broker,controller" if node in VOTERS else "broker"}


class RackedCluster(Cluster):
    """Brokers in three racks, and the judgement of their placement."""

    def __init__(self, *settings: Settings) -> None:
        super().__init__(SETTINGS, *settings, own=rack_and_roles)
        self.client = {"bootstrap.servers": ",".join(map(node_address, VOTERS)), "log_level": 0}
        self.admin = AdminClient(self.client)
        # Each replica that the metadata has shown so far.
        self.seen: set[tuple[Key, int]] = set()

    def placement(self) -> dict[Key, set[int]]:
        """Fails unless each partition has one in-sync replica in each rack, and no other."""
        topics = self.admin.list_topics(timeout=PATIENCE_S).topics
        found = {(name, index): it for name, topic in topics.items() for index, it in topic.partitions.items()}
        self.seen |= {(key, node) for key, it in found.items() for node in it.replicas}
        for key, it in found.items():
            equal((sorted(node % 3 for node in it.replicas), set(it.isrs)), ([0, 1, 2], set(it.replicas)), f"the racks and the ISR of {key}")
        return {key: set(it.replicas) for key, it in found.items()}

    def settle(self, check: Callable[[dict[Key, set[int]]], None]) -> float:
        """Waits for a stable placement that passes the check. Returns the time at which it began."""
        end, last, since = time.monotonic() + SETTLE_MAX_S, None, 0.0
        while last is None or time.monotonic() < since + STABLE_S:
            try:
                placement = self.placement()
                check(placement)
                if placement != last:
                    last, since = placement, time.monotonic()
            except (AssertionError, KafkaException) as error:
                last, problem = None, str(error)
            else:
                problem = "replicas keep moving"
            assert time.monotonic() < end, f"{problem}; {command_line('-b', self.at, 'cluster', 'balancer')}"
            time.sleep(0.25)
        return since

    def size(self, node: int, key: Key) -> int:
        return sum(it.stat().st_size for it in self.running[node].data.glob(f"{key[0]}-{key[1]}/*.log"))

    def fill(self, topic: str) -> None:
        """The largest partition gets three times the bytes of the smallest."""
        producer, draw = Producer(self.client | {"linger.ms": 50, "enable.idempotence": True}), random.Random(1)
        value, weights = draw.randbytes(RECORD_BYTES), [PARTITIONS + 2 * index for index in range(PARTITIONS)]
        for count, index in enumerate(draw.choices(range(PARTITIONS), weights, k=BACKLOG_RECORDS), 1):
            producer.produce(topic, value, str(count), index)
            if count % 1_000 == 0:
                equal(producer.flush(PATIENCE_S), 0, "unsent records")

    def keys(self, topic: str) -> list[list[int]]:
        """The committed keys of each partition."""
        keys: list[list[int]] = [[] for _ in range(PARTITIONS)]
        for message in read_to_end(self.at, topic, PARTITIONS):
            keys[message.partition()].append(int(message.key()))
        return keys

    def check_backlog(self, topic: str) -> None:
        found = sorted(key for keys in self.keys(topic) for key in keys)
        assert found == list(range(1, BACKLOG_RECORDS + 1)), f"{topic} has other records: {len(found)} in all"


class Load:
    """Writes transactions to `orders`, and aborts every fifth. Any error fails the case."""

    def __init__(self, cluster: RackedCluster) -> None:
        self.producer = Producer(cluster.client | {"transactional.id": "orders", "linger.ms": 0})
        self.producer.init_transactions(PATIENCE_S)
        self.producer.list_topics("orders", PATIENCE_S)
        self.ended = threading.Event()
        self.committed: list[list[int]] = [[] for _ in range(PARTITIONS)]
        # The start and the duration of each transaction.
        self.times: list[tuple[float, float]] = []

    def run(self) -> None:
        draw = random.Random(2)
        while not self.ended.wait(0.05):
            number, began, chosen = len(self.times), time.monotonic(), draw.sample(range(PARTITIONS), 6)
            self.producer.begin_transaction()
            for index in chosen:
                self.producer.produce("orders", bytes(100), str(number), index)
            equal(self.producer.flush(PATIENCE_S), 0, "unsent records")
            if number % 5 == 4:
                self.producer.abort_transaction(PATIENCE_S)
            else:
                self.producer.commit_transaction(PATIENCE_S)
                for index in chosen:
                    self.committed[index].append(number)
            self.times.append((began, time.monotonic() - began))

    def latency(self, start: float, end: float) -> str:
        times = sorted(took for began, took in self.times if start <= began < end)
        assert times, "the load has stopped"
        return f"p99 {1e3 * times[len(times) * 99 // 100]:.0f} ms and at most {1e3 * times[-1]:.0f} ms in {len(times)} transactions"


def uses(nodes: Iterable[int]) -> Callable[[dict[Key, set[int]]], None]:
    wanted = set(nodes)
    return lambda placement: equal(set().union(*placement.values()), wanted, "the brokers with replicas")


def grow(cluster: RackedCluster, load: Load) -> None:
    quiet = cluster.settle(uses(VOTERS))
    began, before = time.monotonic(), set(cluster.seen)
    sizes = {key: cluster.size(1, key) for key in cluster.placement()}
    say(f"figure: without moves, {load.latency(quiet, began)}")
    cluster.launch(*range(4, 10))
    ended = cluster.settle(uses(cluster.running))
    placement = cluster.placement()
    held = [sum(cluster.size(node, key) for key, nodes in placement.items() if node in nodes) for node in cluster.running]
    spread = max(abs(it * len(held) / sum(held) - 1) for it in held)
    # The six new brokers need two of the three copies.
    copied = sum(sizes.get(key, 0) for key, _ in cluster.seen - before) / (2 * sum(sizes.values()))
    say(f"figure: 9 brokers are within {spread:.1%} of the mean after {ended - began:.0f} s, and {copied:.2f} times the necessary bytes "
        f"were copied; {load.latency(began, ended)}")
    assert spread <= 0.1 and copied <= 1.2, f"the brokers hold {held} bytes, and have copied {copied} times the necessary ones"


def lose(cluster: RackedCluster, load: Load, node: int) -> None:
    began = time.monotonic()
    cluster.kill(node)
    ended = cluster.settle(uses(cluster.running))
    say(f"figure: all replicas are back {ended - began:.0f} s after the kill; {load.latency(began, ended)}")


def shrink(cluster: RackedCluster, load: Load) -> None:
    began = time.monotonic()
    command = ["timeout", str(SETTLE_MAX_S), CLI, "-b", cluster.at, "cluster", "drain", *map(str, range(4, 10)), "--remove", "--execute"]
    drain = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, env=clean_environment())
    cluster.at_end.callback(drain.terminate)
    for line in drain.stdout or []:
        say(line.rstrip())
        if "Stop broker" in line:
            for node in cluster.running.keys() - VOTERS:
                cluster.stop(node, verify=False)
    equal((drain.wait(), sorted(cluster.running)), (0, list(VOTERS)), "the drain's exit code, and the running brokers")
    ended = cluster.settle(uses(VOTERS))
    say(f"figure: the drain took {ended - began:.0f} s; {load.latency(began, ended)}")


@case
def a_cluster_grows_heals_and_shrinks() -> None:
    with RackedCluster() as cluster:
        cluster.launch(*VOTERS)
        command_line("-b", cluster.at, "topic", "create", "orders", "backlog", "-p", PARTITIONS)
        cluster.fill("backlog")
        load = Load(cluster)
        with ThreadPoolExecutor() as threads:
            writing = threads.submit(load.run)
            try:
                grow(cluster, load)
                lose(cluster, load, 5)
                shrink(cluster, load)
            finally:
                load.ended.set()
                writing.result()
        eventually(lambda: equal(cluster.keys("orders"), load.committed, "the committed transactions"))
        cluster.check_backlog("backlog")
        equal([took for _, took in load.times if took > WRITE_MAX_S], [], "the seconds of slow transactions")
        command_line("-b", cluster.at, "cluster", "health", "--wait")


@case
def a_new_broker_gets_its_share_of_a_tiered_topic() -> None:
    def has_share(placement: dict[Key, set[int]]) -> None:
        counts = Counter(node for (topic, _), nodes in placement.items() if topic == "clicks" for node in nodes)
        assert abs(counts[4] - counts[1]) <= PARTITIONS // 9, f"the replicas of each broker: {counts}"

    with RackedCluster(Prefix().settings()) as cluster:
        cluster.launch(*VOTERS)
        create_tiered(cluster.at, "clicks", PARTITIONS, f"segment.bytes={2 << 20}")
        cluster.fill("clicks")
        eventually(lambda: equal({it["pending_bytes"] for it in partitions(cluster.at, "clicks")}, {0}, "bytes to upload"), SETTLE_MAX_S)
        began = time.monotonic()
        cluster.launch(4)
        took = cluster.settle(has_share) - began
        copied, share = sum(cluster.size(4, ("clicks", index)) for index in range(PARTITIONS)), BACKLOG_RECORDS * RECORD_BYTES / 2
        say(f"figure: the new broker has its share after {took:.0f} s, and has copied {copied / 1e6:.0f} of {share / 1e6:.0f} MB")
        assert copied < share / 4, "uploaded records were copied"
        cluster.check_backlog("clicks")


if __name__ == "__main__":
    main()
