"""What rounds share in which log folders change hands between us and Apache Kafka.

Needs Kafka's own tools (KAFKA_HOME) and kcat.
"""
import os
import re
import subprocess
from pathlib import Path

from brokers import kcat

DUMP_LOG = Path(os.environ["KAFKA_HOME"]) / "bin" / "kafka-dump-log.sh"
# What kafka-dump-log says when something is wrong; it fails in few cases only. It takes the record before
# a segment's first for number -1, also in segments of its own that do not begin with 0.
COMPLAINT = re.compile(r"isvalid: false|ismatch|xception|ailed|orrupt|out of order|\d is followed by")
FIRST_OF_A_SEGMENT = re.compile(r"\s*-1 is followed by \d+")


def load(at, name, partition, first, count, *words):
    """Writes records with keys and headers, some 600 bytes each, that do not compress well."""
    lines = "".join(f"key {number % 7}|{number} {os.urandom(300).hex()}\n" for number in range(first, first + count))
    kcat(at, "-P", "-t", name, "-p", str(partition), "-K", "|", "-H", f"from={first}", "-X", "acks=-1",
         "-X", "batch.num.messages=50", *words, text_in=lines)


def records(at, name, partition):
    """All that a record is, one record a line."""
    found = kcat(at, "-C", "-t", name, "-p", str(partition), "-e", "-q", "-o", "beginning",
                 "-f", "%o %T %k %h %s\\n")
    return found.splitlines()


def dump_log(files, *words):
    """What kafka-dump-log says of files, and the lines that are complaints."""
    command = [str(DUMP_LOG), "--files", ",".join(str(file) for file in files), *words]
    done = subprocess.run(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                          text=True, errors="replace", timeout=120)
    # What was written is no complaint.
    said = [line.split(" payload: ")[0] for line in done.stdout.splitlines()]
    complaints = [line for line in said if COMPLAINT.search(line) and not FIRST_OF_A_SEGMENT.fullmatch(line)]
    if done.returncode != 0:
        complaints.append(f"exit status {done.returncode}: {done.stdout[-300:]}")
    return said, complaints
