"""Apache Kafka's tools move partitions and leaders among three brokers, while librdkafka writes."""
import json
import re
import subprocess
import threading
from contextlib import contextmanager

from harness import bootstrap, case, contains, equal, eventually, main, run, topic
from java_tools import at, reassignment

KCAT = ["kcat", "-b", bootstrap(), "-X", "broker.address.family=v4"]
PATIENCE_S = 120


def line(number):
    return f"{number:0200}\n"


@contextmanager
def written_to(name):
    """Writes numbered records meanwhile. In the end each must be there once and in order."""
    writer = subprocess.Popen([*KCAT, "-P", "-t", name, "-p", "0", "-X", "enable.idempotence=true"],
                              stdin=subprocess.PIPE, text=True, bufsize=1)
    stop, count = threading.Event(), 0

    def write():
        nonlocal count
        while not stop.wait(0.01):
            writer.stdin.write(line(count))
            count += 1

    thread = threading.Thread(target=write, daemon=True)
    thread.start()
    try:
        yield
        stop.set()
        thread.join()
        writer.stdin.close()
        equal(writer.wait(PATIENCE_S), 0, "the producer's exit status")
    finally:
        stop.set()
        writer.kill()
    found = run([*KCAT, "-C", "-t", name, "-p", "0", "-e", "-q", "-o", "beginning"])
    equal([int(record) for record in found.split()], list(range(count)))


def wait_for(name, leader, replicas):
    """Asks with kcat, because a Java tool takes seconds to start."""
    def check():
        partitions = json.loads(run([*KCAT, "-L", "-J", "-t", name]))["topics"][0]["partitions"]
        found = [(one["leader"], [replica["id"] for replica in one["replicas"]], len(one["isrs"]))
                 for one in partitions]
        equal(found, [(leader, replicas, len(replicas))])
    eventually(check, PATIENCE_S)


def reassign(name, replicas, *words, **named):
    return at("kafka-reassign-partitions", *reassignment(name, [replicas]), *words, **named)


def created(replicas):
    name = topic()
    at("kafka-topics", "--create", "--topic", name, "--replica-assignment", ":".join(map(str, replicas)))
    wait_for(name, replicas[0], replicas)
    return name


@case
def a_partition_moves_grows_and_changes_its_leader():
    name = created([1, 2])
    with written_to(name):
        contains(reassign(name, [3, 2], "--execute", "--throttle", "10000000"), "Successfully started")
        wait_for(name, 3, [3, 2])
        contains(reassign(name, [3, 2], "--verify"), "is completed", "Clearing broker-level throttles")
        refused = reassign(name, [1, 2, 3], "--execute", "--disallow-replication-factor-change", fails=True)
        contains(refused, "The replication factor is changed from 2 to 3")
        reassign(name, [1, 2, 3], "--execute")
        wait_for(name, 3, [1, 2, 3])
        contains(at("kafka-leader-election", "--election-type", "preferred", "--all-topic-partitions"), f"{name}-0")
        wait_for(name, 1, [1, 2, 3])
        contains(at("kafka-leader-election", "--election-type", "unclean", "--topic", name, "--partition", "0"),
                 "Valid replica already elected")


@case
def a_throttled_move_is_listed_and_cancelled():
    name = created([1])
    # At the throttled rate these 10 MB would take hours.
    run([*KCAT, "-P", "-t", name, "-p", "0"], text_in=line(0) * 50_000)
    reassign(name, [2], "--execute", "--throttle", "1000")
    contains(at("kafka-reassign-partitions", "--list"), f"{name}-0: replicas: 2,1. adding: 2. removing: 1.")
    described = re.sub(r"\s+", " ", at("kafka-topics", "--describe", "--topic", name))
    contains(described, "ReplicationFactor: 1", "Isr: 1 ", "Adding Replicas: 2 Removing Replicas: 1")
    contains(reassign(name, [2], "--cancel"), "Successfully cancelled")
    wait_for(name, 1, [1])


main()
