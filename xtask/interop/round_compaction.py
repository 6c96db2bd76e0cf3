"""Compacted logs that change hands: what one of us and Apache Kafka has compacted the other reads, takes over
and compacts further."""
import json
import os
import re
import shutil

from confluent_kafka import Producer

from brokers import kcat
from folders import dump_log, load, records
from harness import case, equal, eventually, main, run, topic
from processes import CLI, Broker, Kafka, command_line, temporary_folder

# Small segments that are compacted at once.
EAGER = ["log.segment.bytes=1048576", "log.cleaner.backoff.ms=200", "log.cleaner.min.cleanable.ratio=0.01",
         "log.cleanup.policy=compact"]
IDEMPOTENT = ["-X", "enable.idempotence=true"]
# The last segment is not compacted.
LEFT_MAX = 4000


def newest(lines):
    """The last record of each key: they must stay."""
    last = {line.split(" ")[2] + line.split(" ")[3]: line for line in lines}
    return set(last.values())


def compacted(at, name, written):
    """Waits until little more than the last segment is left, and sees to it that they are the right ones."""
    def few():
        found = records(at, name, 0)
        assert len(found) <= LEFT_MAX, f"{len(found)} of {len(written)} records are left after a minute"
        return found

    found = eventually(few)
    lost = newest(written) - set(found)
    assert not lost, f"{len(lost)} newest records are gone, one is {min(lost)[:80]}"
    invented = set(found) - set(written)
    assert not invented, f"{len(invented)} records were not written so, one is {min(invented)[:80]}"
    offsets = [int(line.split(" ")[0]) for line in found]
    equal(offsets, sorted(offsets))
    return found


def fill(at, name, first, *words):
    """Several segments, of every codec."""
    for number, codec in enumerate(["none", "gzip", "snappy", "lz4", "zstd"]):
        load(at, name, 0, first + number * 2000, 2000, "-z", codec, *words)
    return records(at, name, 0)


def bury(at, name):
    """Deletes a key."""
    kcat(at, "-P", "-t", name, "-p", "0", "-K", "|", "-Z", "-X", "acks=-1", text_in="buried 1|value\nburied 1|\n")


def transact(at, name):
    """Writes a transaction that is aborted, and one that is not."""
    producer = Producer({"bootstrap.servers": at, "broker.address.family": "v4", "transactional.id": name})
    producer.init_transactions(30)
    for fate, end in [("aborted", producer.abort_transaction), ("committed", producer.commit_transaction)]:
        producer.begin_transaction()
        for number in range(30):
            producer.produce(name, os.urandom(300).hex(), f"{fate} {number % 3}", 0)
        equal(producer.flush(30), 0)
        end(30)


def horizons(partition):
    """From when on deleted keys, and the ends of transactions, need not be there any more."""
    said, _ = dump_log(sorted(partition.glob("*.log")))
    return set(re.findall(r"deleteHorizonMs: OptionalLong\[(\d+)\]", "\n".join(said)))


def sound(partition):
    """Kafka's tool finds nothing wrong with the files of a compacted partition."""
    logs, indexes = sorted(partition.glob("*.log")), sorted(partition.glob("*index"))
    # Offsets that are missing are what compaction is about.
    gap = re.compile(r"\s*\d+ is followed by \d+|Found non-consecutive offsets in .*")
    _, complaints = dump_log(logs, "--deep-iteration", "--print-data-log")
    equal([line for line in complaints if not gap.fullmatch(line)], [])
    equal(dump_log(indexes, "--index-sanity-check")[1], [])


@case
def what_we_have_compacted_kafka_reads_and_compacts_further():
    with temporary_folder() as folder:
        name = topic()
        with Broker(folder, *EAGER).serving() as broker:
            bury(broker.at, name)
            written = fill(broker.at, name, 0, *IDEMPOTENT)
            left = compacted(broker.at, name, written)
            equal(broker.stop(), 0)
        ours = folder / "data" / f"{name}-0"
        sound(ours)
        buried = horizons(ours)
        equal(len(buried), 1)
        verified = json.loads(run([CLI, "log", "verify", str(ours), "-o", "json"]))
        equal(verified["summary"]["damage"], 0)

        # Kafka knows a partition by its topic's id, so it makes the topic and gets our files for it.
        with Kafka(folder / "kafka", *EAGER) as kafka:
            run([CLI, "topic", "create", name, "-b", kafka.at, "-p", "1", "--replication-factor", "1"])
            load(kafka.at, name, 0, 0, 1)
        data = folder / "kafka" / "data-1"
        theirs = data / f"{name}-0"
        identity = (theirs / "partition.metadata").read_text()
        shutil.rmtree(theirs)
        shutil.copytree(ours, theirs)
        (theirs / "partition.metadata").write_text(identity)
        # It says how far the files that were there before reach.
        for checkpoint in data.glob("*checkpoint"):
            checkpoint.unlink()
        with Kafka(folder / "kafka", *EAGER) as kafka:
            found = records(kafka.at, name, 0)
            equal(newest(found), newest(left))
            equal(set(found) <= set(left), True, "records that Kafka reads and we do not")
            # Its producers' ids begin anew and stand in the log already: a plain producer has none.
            written = fill(kafka.at, name, 10000)
            compacted(kafka.at, name, written)
        equal(horizons(theirs), buried)


@case
def what_kafka_has_compacted_we_take_over_and_compact_further():
    with temporary_folder() as folder:
        name = topic()
        with Kafka(folder / "kafka", *EAGER) as kafka:
            bury(kafka.at, name)
            transact(kafka.at, name)
            written = fill(kafka.at, name, 0, *IDEMPOTENT)
            left = compacted(kafka.at, name, written)
        buried = horizons(folder / "kafka" / "data-1" / f"{name}-0")
        with Broker(folder).serving() as broker:
            equal(broker.stop(), 0)
        adopted = command_line("log", "adopt", folder / "kafka" / "data-1", "--data", folder / "data", "--topic", name,
                               "--config", "cleanup.policy=compact", "--execute")["topics"]
        equal([(one["adopted"], one["refused"]) for one in adopted], [(True, [])])
        with Broker(folder, *EAGER).serving() as broker:
            found = records(broker.at, name, 0)
            equal(newest(found), newest(left))
            equal(set(found) <= set(left), True, "records that we read and Kafka does not")
            written = fill(broker.at, name, 10000, *IDEMPOTENT)
            compacted(broker.at, name, written)
            equal(broker.stop(), 0)
        ours = folder / "data" / f"{name}-0"
        sound(ours)
        assert buried and buried <= horizons(ours), (buried, horizons(ours))


if __name__ == "__main__":
    main()
