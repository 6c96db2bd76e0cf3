"""Measures share groups beside Apache Kafka. It prints the figures, and judges none. Use a release build on an idle machine.

Each broker has one node and its default durability. The members of franz-go drain a backlog of records of 100 bytes, and wait for the
confirmation of each poll's records. Only the draining is measured. Java's CPU time leaves out its compilers and the warm-up.
"""
import subprocess
import time
from pathlib import Path
from typing import Any

from harness import SCRATCH, case, equal, main, run, say
from mirrors import GROUPS, kafka_and_broker
from shares import Queue
from workloads import cpu_seconds

MEMBERS, PARTITIONS = 100, 4
KAFKA_WARM_UP_S, OUR_WARM_UP_S, MEASURED_S = 25, 1, 12


def measure(name: str, at: str, broker: Any, warm_up_s: int, limit: int, backlog: int) -> tuple[float, float]:
    """Gives the records a second, and the broker's CPU seconds for each record."""
    program = SCRATCH / "share"
    run(["go", "build", "-C", Path(__file__).parent / "members/franz_go/share", "-buildvcs=false", "-o", program, "."], timeout=300)
    queue = Queue(PARTITIONS, at=at)
    words = [program, at, queue.topic, queue.group, *map(str, [MEMBERS, limit, backlog])]
    with subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1) as members:
        def clocks(word: str) -> list[float]:
            equal(members.stdout.readline().strip(), word, "the members' report (their error is in the log)")
            now = [time.monotonic(), cpu_seconds(broker), cpu_seconds(members)]
            print(file=members.stdin)
            return now

        def drain(seconds: int) -> list[float]:
            """Gives the mean time, CPU time of the broker and CPU time of the members for one record."""
            passes, end = [], None
            while end is None or time.monotonic() < end:
                before = clocks("written")
                end = end or time.monotonic() + seconds
                passes.append([after - start for start, after in zip(before, clocks("accepted"))])
            return [sum(column) / len(passes) / backlog for column in zip(*passes)]

        try:
            drain(warm_up_s)
            seconds, cpu, client_cpu = drain(MEASURED_S)
        finally:
            members.kill()
    say(f"figure: {name}: {1 / seconds:.0f} records a second; for each record {1e6 * cpu:.2f} µs of the broker's CPU "
        f"and {1e6 * client_cpu:.2f} µs of the members'")
    return 1 / seconds, cpu


def compare(name: str, limit: int, backlog: int) -> None:
    with kafka_and_broker(*GROUPS) as (theirs, ours):
        their_rate, their_cpu = measure(f"{name}, Apache Kafka", theirs.at, theirs, KAFKA_WARM_UP_S, limit, backlog)
        rate, cpu = measure(f"{name}, Headwater", ours.at, ours, OUR_WARM_UP_S, limit, backlog)
    say(f"figure: {name}: our CPU time is {cpu / their_cpu:.2f} of theirs, and our rate {rate / their_rate:.2f}")


@case
def whole_batches() -> None:
    compare("whole batches", 0, 500_000)


@case
def ten_records_a_fetch() -> None:
    compare("10 records a fetch", 10, 50_000)


if __name__ == "__main__":
    main()
