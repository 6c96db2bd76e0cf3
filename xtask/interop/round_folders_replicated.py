"""One node adopts the folder of a killed Apache Kafka and grows to three, as docs/operating/cluster.md says.

Then the first node is killed, and each of the new ones must serve all that Kafka served.
"""

from brokers import kcat
from folders import load, records
from harness import case, equal, eventually, main, run, same_records, topic
from processes import AUTO_JOIN, CLI, VOTERS, Broker, Cluster, Kafka, command_line

PARTITIONS, GROUP, COMMITTED = range(2), "readers", 40


def read_on(at, name, count):
    """The next offsets that the group reads of partition 1. kcat commits them when it ends."""
    # kcat gives up if the coordinator is not ready.
    found = eventually(lambda: kcat(at, "-C", "-t", name, "-p", "1", "-q", "-o", "stored", "-c", str(count),
                                    "-f", "%o\\n", "-X", f"group.id={GROUP}", "-X", "auto.offset.reset=earliest"), 30)
    return [int(offset) for offset in found.split()]


def written_by_kafka(folder, name):
    """Fills a folder with all codecs, several segments and a committed offset; gives the records."""
    with Kafka(folder, "num.partitions=2", "log.segment.bytes=1048576") as kafka:
        for number, codec in enumerate(["none", "gzip", "snappy", "lz4", "zstd"]):
            load(kafka.at, name, 0, number * 1000, 1000, "-z", codec)
        load(kafka.at, name, 1, 0, 100, "-X", "enable.idempotence=true")
        equal(read_on(kafka.at, name, COMMITTED), list(range(COMMITTED)))
        return [records(kafka.at, name, partition) for partition in PARTITIONS]


def adopt(source, home):
    with Broker(home).serving() as alone:
        equal(alone.stop(), 0)
    command_line("log", "adopt", source, "--data", home / "data", "--groups", "--execute")


def batches(data, name, partition):
    return b"".join(file.read_bytes() for file in sorted((data / f"{name}-{partition}").glob("*.log")))


@case
def an_adopted_folder_replicates_to_two_new_nodes():
    with Cluster(AUTO_JOIN) as cluster:
        name, folder = topic(), cluster.folder
        wanted, source = written_by_kafka(folder / "kafka", name), folder / "kafka" / "data-1"
        equal([len(of_one) for of_one in wanted], [5000, 100])
        adopt(source, cluster.home(1))

        cluster.launch(*VOTERS)
        at = cluster.running[2].at
        eventually(lambda: equal({len(one["isr"]) for one in cluster.partitions("__consumer_offsets")}, {3}), 60)
        run([CLI, "-b", at, "partition", "reassign", "--replication-factor", "3", "--execute"])
        eventually(lambda: equal(cluster.roles(), ["leader", "voter", "voter"]), 60)
        run([CLI, "-b", at, "cluster", "health", "--before-stop", "1", "--wait"])
        cluster.kill(1)
        eventually(lambda: equal([sorted(one["isr"]) for one in cluster.partitions(name)], [[2, 3]] * 2), 60)

        for leader, order in [(2, "2,3"), (3, "3,2")]:
            run([CLI, "-b", at, "partition", "reassign", name, "--to", order, "--execute"])
            run([CLI, "-b", at, "partition", "elect", name, "--execute"])
            eventually(lambda: equal({one["leader"] for one in cluster.partitions(name)}, {leader}))
            for partition in PARTITIONS:
                same_records(records(at, name, partition), wanted[partition], f"partition {partition} on node {leader}")
        equal(read_on(at, name, 1), [COMMITTED])
        load(at, name, 1, 100, 10, "-X", "enable.idempotence=true")
        equal([int(line.split()[0]) for line in records(at, name, 1)], list(range(110)))

        for node, broker in cluster.running.items():
            equal(broker.stop(), 0)
            for partition in PARTITIONS:
                copy, original = batches(broker.data, name, partition), batches(source, name, partition)
                assert original and copy.startswith(original), f"node {node} has other bytes in partition {partition}"


if __name__ == "__main__":
    main()
