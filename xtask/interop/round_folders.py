"""Log folders that change hands: Apache Kafka's is adopted by us, and ours is read by Kafka's tools.

Whoever wrote a folder was killed.
"""
import re
import shutil
import signal
import subprocess
from pathlib import Path

from folders import dump_log, load, records
from harness import case, equal, main, same_records, topic
from processes import Broker, Kafka, command_line, temporary_folder

DELIVERED = re.compile(r"delivered to partition 0 \(offset (\d+)\)")


@case
def what_a_killed_kafka_wrote_is_adopted():
    with temporary_folder() as folder:
        name = topic()
        with Kafka(folder / "kafka", "num.partitions=2", "log.segment.bytes=1048576") as kafka:
            for number, codec in enumerate(["none", "gzip", "snappy", "lz4", "zstd"]):
                load(kafka.at, name, 0, number * 1000, 1000, "-z", codec)
            load(kafka.at, name, 1, 0, 100, "-X", "enable.idempotence=true")
            wanted = [records(kafka.at, name, partition) for partition in range(2)]
        equal([len(of_one) for of_one in wanted], [5000, 100])
        left = folder / "kafka" / "data-1"
        assert len(list((left / f"{name}-0").glob("*.log"))) > 1, "too little for a second segment"
        assert not (left / ".kafka_cleanshutdown").exists(), "Apache Kafka was not killed"
        topic_id = re.search("topic_id: (.*)", (left / f"{name}-0" / "partition.metadata").read_text()).group(1)

        with Broker(folder).serving() as broker:
            equal(broker.stop(), 0)
        words = ["log", "adopt", left, "--data", folder / "data", "--config", "retention.ms=-1"]
        equal(command_line(*words)["executed"], False)
        assert not (folder / "data" / f"{name}-0").exists(), "taken before it was wanted"
        adopted = command_line(*words, "--execute")["topics"]
        equal([(one["name"], one["id"], one["adopted"], one["refused"]) for one in adopted],
              [(name, topic_id, True, [])])
        with Broker(folder).serving() as broker:
            for partition in range(2):
                same_records(records(broker.at, name, partition), wanted[partition], f"partition {partition}")
            load(broker.at, name, 0, 5000, 10, "-X", "enable.idempotence=true")
            found = records(broker.at, name, 0)
            same_records(found[:5000], wanted[0], "partition 0, written on")
            equal([line.split()[0] for line in found[5000:]], [str(offset) for offset in range(5000, 5010)])
            equal(broker.stop(), 0)


def kill_while_writing(broker, name, output):
    """Kills a broker to which somebody writes small batches; gives the last offset acknowledged."""
    with open(output, "w", encoding="utf-8") as said:
        producer = subprocess.Popen(
            ["kcat", "-b", broker.at, "-X", "broker.address.family=v4", "-P", "-t", name, "-p", "0", "-X", "acks=-1",
             "-v", "-v", "-v", "-X", "message.timeout.ms=1000", "-X", "linger.ms=0", "-X", "batch.num.messages=10"],
            stdin=subprocess.PIPE, stdout=said, stderr=said, text=True)
    try:
        # It reports only while it is given something to write.
        for number in range(1_000_000):
            producer.stdin.write(f"line {number}\n")
            if number % 100 == 0 and len(DELIVERED.findall(output.read_text())) > 100:
                break
        broker.stop(signal.SIGKILL)
        producer.communicate(timeout=60)
    finally:
        producer.kill()
        producer.wait()
    return max(int(offset) for offset in DELIVERED.findall(output.read_text()))


@case
def what_we_recover_after_a_kill_is_sound_to_kafkas_tools():
    with temporary_folder() as folder:
        name = topic()
        with Broker(folder, "log.segment.bytes=1048576").serving() as broker:
            load(broker.at, name, 0, 0, 3000, "-X", "enable.idempotence=true", "-z", "lz4")
            acknowledged = kill_while_writing(broker, name, folder / "writer.txt")
        recovered = command_line("log", "recover", folder / "data")["folders"]
        equal([one["was_clean"] for one in recovered], [False])
        partition = folder / "data" / f"{name}-0"
        logs, indexes = sorted(partition.glob("*.log")), sorted(partition.glob("*index"))
        assert len(logs) > 1, "too little for a second segment"
        assert len(indexes) >= 2 * len(logs), indexes

        said, complaints = dump_log(logs, "--deep-iteration", "--print-data-log")
        equal(complaints, [])
        offsets = [int(found.group(1)) for found in (re.match(r"\| offset: (\d+) ", line) for line in said) if found]
        equal(offsets, list(range(len(offsets))))
        assert len(offsets) > acknowledged, f"{len(offsets)} are left, {acknowledged} was acknowledged"
        said, complaints = dump_log(indexes, "--index-sanity-check")
        equal(complaints, [])
        equal(sum("passed sanity check" in line for line in said), len(indexes), "\n".join(said))
        equal(dump_log(indexes, "--verify-index-only")[1], [])

        # The tool, and the reading of what it says, notice a bit of a record and a wrong index entry.
        damaged = Path(shutil.copytree(partition, folder / "damaged" / partition.name))
        flip(damaged / logs[0].name, 100_000)
        flip(damaged / indexes[0].name, 7)
        assert dump_log([damaged / logs[0].name], "--deep-iteration", "--print-data-log")[1], "no word of a flipped bit"
        assert dump_log([damaged / indexes[0].name], "--verify-index-only")[1], "no word of a wrong entry"


def flip(file, position):
    with open(file, "r+b") as opened:
        opened.seek(position)
        byte = opened.read(1)[0]
        opened.seek(position)
        opened.write(bytes([byte ^ 1]))


if __name__ == "__main__":
    main()
