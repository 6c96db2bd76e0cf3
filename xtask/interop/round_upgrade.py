"""Three nodes of the last release get this program one by one, while confluent-kafka writes and reads. Then they raise their level.

EARLIER_BROKER names the program of that release. Without it the round builds the release from the history.
"""
import os
import subprocess
import threading
from collections import defaultdict
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from confluent_kafka import Consumer, KafkaException, Producer

from brokers import kcat
from harness import PATIENCE_S, case, contains, equal, eventually, main, run
from processes import AUTO_JOIN, BROKER, CLI, VOTERS, Cluster, command_line, node_address, temporary_folder
from tiers import TIERED, directory_store, remote_ends

AT = ",".join(map(node_address, VOTERS))
PARTITIONS = 6
# Release 0.1.4.
LAST_RELEASE = "25ec8faf"
# The level of headwater.version that a tiered topic needs, and the newest one.
TIERED_LEVEL, NEWEST_LEVEL = 5, 8
# The topic "wide" has enough partitions that most are idle at any time.
WIDE_PARTITIONS = 300


def earlier_broker() -> Path:
    if "EARLIER_BROKER" in os.environ:
        return Path(os.environ["EARLIER_BROKER"])
    root = Path(__file__).resolve().parents[2]
    source = root / "target" / "interop" / LAST_RELEASE
    source.mkdir(parents=True, exist_ok=True)
    subprocess.run(["tar", "-xC", source], input=subprocess.check_output(["git", "archive", LAST_RELEASE], cwd=root), check=True)
    subprocess.run(["cargo", "build", "--locked", "--target-dir=target", "--bin=headwater-broker"], cwd=source, check=True)
    return source / "target" / "debug" / "headwater-broker"


def write_plainly(stop: threading.Event, written: list[int], name: str, partitions: int) -> None:
    producer = Producer({"bootstrap.servers": AT, "enable.idempotence": True, "acks": "all"})
    while not stop.is_set():
        values, errors = range(len(written), len(written) + 60), []
        for value in values:
            producer.produce(name, str(value), partition=value % partitions,
                             on_delivery=lambda error, _, errors=errors: errors.append(error))
        producer.flush(PATIENCE_S)
        equal(errors, [None] * len(values))
        written.extend(values)


def write_transactions(stop, written):
    """Aborts every third transaction."""
    producer = Producer({"bootstrap.servers": AT, "transactional.id": "payer"})
    producer.init_transactions(PATIENCE_S)
    number = 0
    while not stop.is_set():
        number += 1
        values = range(number * PARTITIONS, (number + 1) * PARTITIONS)
        producer.begin_transaction()
        try:
            for value in values:
                producer.produce("paid", str(value), partition=value % PARTITIONS)
            producer.flush(PATIENCE_S)
            if number % 3:
                producer.commit_transaction(PATIENCE_S)
                written.extend(values)
                continue
        except KafkaException as error:
            if not error.args[0].txn_requires_abort():
                raise
        producer.abort_transaction(PATIENCE_S)


def read_in_a_group(stop: threading.Event, read: list[int], name: str) -> None:
    consumer = Consumer({"bootstrap.servers": AT, "group.id": name, "auto.offset.reset": "earliest"})
    consumer.subscribe([name])
    while not stop.is_set():
        read.extend(int(record.value()) for record in consumer.consume(500, 0.2) if not record.error())
    consumer.close()


def create(name: str, partitions: int = PARTITIONS, segment_ms: int = 2_000, configs: Iterable[str] = ()) -> None:
    eventually(lambda: run([CLI, "-b", AT, "topic", "create", name, "--if-not-exists", "-p", str(partitions),
                            "--replication-factor", "3", "-c", f"segment.ms={segment_ms}", *(f"--config={it}" for it in configs)]))


def demand_stored(name: str, written: Iterable[int], partitions: int = PARTITIONS) -> None:
    found, wanted = defaultdict(list), defaultdict(list)
    for line in kcat(AT, "-C", "-t", name, "-e", "-q", "-f", "%p %s\n", "-X", "isolation.level=read_committed").splitlines():
        partition, value = map(int, line.split())
        found[partition].append(value)
    for value in written:
        wanted[value % partitions].append(value)
    for index in range(partitions):
        assert found[index] == wanted[index], f"{name}-{index} has {len(found[index])} records of {len(wanted[index])}"


def demand_equal_replicas(directories: list[Path], name: str, partitions: int) -> None:
    for index in range(partitions):
        logs = [b"".join(file.read_bytes() for file in sorted(data.glob(f"{name}-{index}/*.log"))) for data in directories]
        assert all(logs) and len(set(logs)) == 1, f"the replicas of {name}-{index} differ, with {list(map(len, logs))} bytes"


def await_uploads(name: str) -> None:
    before = eventually(lambda: remote_ends(AT, name))
    eventually(lambda: equal([now > old for now, old in zip(remote_ends(AT, name), before, strict=True)], [True] * PARTITIONS, "new uploads"))


def level() -> int:
    return next(one["level"] for one in command_line("-b", AT, "feature", "list")["features"] if one["name"] == "headwater.version")


def cluster_settings() -> list[str]:
    described = command_line("-b", AT, "config", "describe", "--cluster")
    return [one["name"] for resource in described["resources"] for one in resource["configs"]]


def set_raise_delay(delay_ms: int) -> None:
    eventually(lambda: run([CLI, "-b", AT, "config", "alter", "--cluster", "--set", f"version.raise.delay.ms={delay_ms}"]))


def demand_balancer_off() -> None:
    """A cluster whose balancer has been on would pin a partition that an operator places."""
    equal(command_line("-b", AT, "cluster", "balancer")["state"], "off")
    run([CLI, "-b", AT, "topic", "create", "placed", "--assignment", "1:2:3"])
    described = run([CLI, "-b", AT, "topic", "describe", "placed"])
    assert "pinned" not in described.lower(), described


@case
def a_cluster_of_the_last_release_upgrades_node_by_node_under_load() -> None:
    old_program = earlier_broker()
    with temporary_folder() as folder, Cluster(AUTO_JOIN, directory_store(folder / "store"), "confluent.balancer.enable=false") as cluster:
        cluster.launch(*VOTERS, program=old_program)
        create("plain")
        create("paid", configs=TIERED)
        create("wide", WIDE_PARTITIONS, segment_ms=3_600_000)
        plain, wide, paid, read, read_wide = [], [], [], [], []
        stop_writing, stop_reading = threading.Event(), threading.Event()
        threads = cluster.at_end.enter_context(ThreadPoolExecutor(5))
        cluster.at_end.callback(stop_writing.set)
        cluster.at_end.callback(stop_reading.set)
        writers = [threads.submit(write_plainly, stop_writing, plain, "plain", PARTITIONS),
                   threads.submit(write_plainly, stop_writing, wide, "wide", WIDE_PARTITIONS),
                   threads.submit(write_transactions, stop_writing, paid)]
        readers = [threads.submit(read_in_a_group, stop_reading, read, "plain"),
                   threads.submit(read_in_a_group, stop_reading, read_wide, "wide")]

        def wait_for_progress():
            goals = [(records, len(records) + 120) for records in [plain, paid, read]]
            goals += [(records, len(records) + 2 * WIDE_PARTITIONS) for records in [wide, read_wide]]
            eventually(lambda: equal([len(records) >= goal for records, goal in goals], [True] * len(goals),
                                     str([client.exception() for client in [*writers, *readers] if client.done()])))
            await_uploads("paid")

        def restart(node: int, program: str | Path = BROKER) -> None:
            eventually(lambda: run([CLI, "-b", AT, "cluster", "health", "--before-stop", str(node)]))
            cluster.stop(node)
            wait_for_progress()
            cluster.launch(node, program=program)
            eventually(lambda: run([CLI, "-b", AT, "cluster", "health"]))

        wait_for_progress()
        set_raise_delay(-1)
        for node in VOTERS:
            restart(node)
            # The new program leads partitions that the old one follows.
            eventually(lambda: run([CLI, "-b", AT, "partition", "elect", "--execute"]))
            create(f"after-{node}")
            for partition in range(PARTITIONS):
                kcat(AT, "-P", "-t", f"after-{node}", "-p", str(partition), text_in=f"{partition}\n")
            wait_for_progress()
            equal(level(), TIERED_LEVEL)

        # The held level allows a downgrade, and a node of the old release holds it too.
        contains(run([CLI, "-b", AT, "feature", "list"]), f"holds headwater.version at {TIERED_LEVEL}")
        restart(3, old_program)
        set_raise_delay(2_000)
        eventually(lambda: contains("".join(broker.said() for broker in cluster.running.values()), "until this node is upgraded"))
        wait_for_progress()
        equal(level(), TIERED_LEVEL)
        restart(3)
        eventually(lambda: equal(level(), NEWEST_LEVEL))
        wait_for_progress()
        equal(cluster_settings(), ["version.raise.delay.ms"])
        demand_balancer_off()

        stop_writing.set()
        for writer in writers:
            writer.result()
        eventually(lambda: equal(len(set(plain) ^ set(read)), 0, "records that the group lacks"))
        eventually(lambda: equal(len(set(wide) ^ set(read_wide)), 0, "records that the wide group lacks"))
        stop_reading.set()
        for reader in readers:
            reader.result()
        demand_stored("wide", wide, WIDE_PARTITIONS)
        demand_stored("plain", plain)
        eventually(lambda: demand_stored("paid", paid))
        run([CLI, "-b", AT, "tier", "verify"])
        for node in VOTERS:
            demand_stored(f"after-{node}", range(PARTITIONS))
        eventually(lambda: run([CLI, "-b", AT, "cluster", "health"]))
        for broker in cluster.running.values():
            equal(broker.stop(), 0)
        for name, partitions in [("plain", PARTITIONS), ("wide", WIDE_PARTITIONS)]:
            demand_equal_replicas([broker.data for broker in cluster.running.values()], name, partitions)
        refused = cluster.spawn(1, old_program)
        assert refused.process.wait(PATIENCE_S) != 0
        contains(refused.said(), f"the cluster's metadata is at headwater.version {NEWEST_LEVEL}")


if __name__ == "__main__":
    main()
