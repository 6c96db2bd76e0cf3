"""Measures what the same topologies cost in Kafka Streams and in `headwater-streams`. It prints the figures and judges none.

Both sides run exactly once, on one thread, with their defaults. Java's first fifth of the records does not count, because it
compiles meanwhile. RECORDS and SIDES in the environment shorten a run.
"""
import os
import re
import time
import zlib
from pathlib import Path

from brokers import kcat
from folders import command_line
from harness import case, equal, main
from java_tools import SCRATCH
from under_fire import say
from workloads import PARTITIONS, cpu_seconds, site_with, wait_for

RECORDS = int(os.environ.get("RECORDS", "10000000"))
SIDES = os.environ.get("SIDES", "ours,java").split(",")
KEYS = 1_000_000


def results_of(site, workload):
    """The count and a checksum of the committed results in one partition. A key recurs too seldom for a cache to merge results."""
    numbers = ["-s", "value=>q"] if workload.startswith("count") else []
    lines = kcat(site.at, "-C", "-t", "output", "-p", "0", "-e", "-q", *numbers, "-f", "%k %s\\n", timeout=300).splitlines()
    results = len(lines), sum(zlib.crc32(line.encode()) for line in lines)
    say(f"results and their checksum: {results}")
    assert lines, "the output is empty"
    return results


def compare(site, workload, *topics):
    results = set()
    for side in SIDES:
        application = f"{side}-{workload}"
        command_line("-b", site.at, "topic", "create", "output", "-p", PARTITIONS)
        system = site.start(side, workload, application, "num.stream.threads=1")
        progress = site.progress(application, *topics)
        first, before = (wait_for(system, progress, RECORDS // 5), cpu_seconds(system)) if side == "java" else (0, 0)
        wait_for(system, progress, RECORDS)
        cost_us = (cpu_seconds(system) - before) / (RECORDS - first) * 1e6
        peak_kb = int(re.search(r"VmHWM:\s+(\d+)", Path(f"/proc/{system.process.pid}/status").read_text())[1])
        say(f"figure: {workload}, {side}: {cost_us:.2f} µs of CPU a record, at most {peak_kb // 1024} MiB")
        system.kill()
        results.add(results_of(site, workload))
        command_line("-b", site.at, "topic", "delete", "output")
    equal(len(results), 1, "the count of different outputs")


@case
def maps_and_counts():
    with site_with("input") as site:
        site.load("input", RECORDS, KEYS)
        for workload in ["map", "count-in-memory", "count"]:
            compare(site, workload, "input")


@case
def a_windowed_join():
    with site_with("left", "right") as site:
        for topic in ["left", "right"]:
            site.load(topic, RECORDS // 2, KEYS)
        compare(site, "join", "left", "right")


@case
def a_start_after_a_kill_with_2_gb_of_state():
    with site_with("input", "output") as site:
        site.load("input", 2 * KEYS, 2 * KEYS, value_bytes=1_000)
        system, progress = site.start("ours", "latest", "latest"), site.progress("latest", "input")
        wait_for(system, progress, 2 * KEYS)
        system.kill()
        site.load("input", 100, 100)
        began = time.monotonic()
        system.start()
        wait_for(system, progress, 2 * KEYS + 100)
        say(f"figure: all tasks have committed a result {time.monotonic() - began:.1f} s after the start of the process, "
            f"which has used {cpu_seconds(system):.1f} s of CPU")


if __name__ == "__main__":
    main(SCRATCH.cleanup)
