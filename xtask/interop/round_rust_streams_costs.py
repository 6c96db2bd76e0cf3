"""Measures what the same topologies cost in Kafka Streams and in `headwater-streams`. It prints the figures and judges none.

Both sides run exactly once, on one thread, with their defaults. Java's first fifth of the records does not count, because it
compiles meanwhile. RECORDS and SIDES in the environment shorten a run.
"""
import os
import time
import zlib
from pathlib import Path

from confluent_kafka import Consumer, Producer, TopicPartition

from brokers import kcat
from harness import case, equal, main, reach, say
from processes import command_line
from workloads import PARTITIONS, cpu_seconds, site_with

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
        first, before = (reach(progress, RECORDS // 5, system.wait_until), cpu_seconds(system)) if side == "java" else (0, 0)
        reach(progress, RECORDS, system.wait_until)
        cost_us = (cpu_seconds(system) - before) / (RECORDS - first) * 1e6
        say(f"figure: {workload}, {side}: {cost_us:.2f} µs of CPU a record, at most {system.memory_mb() * 1e6 / 2**20:.0f} MiB")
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
        reach(progress, 2 * KEYS, system.wait_until)
        system.kill()
        site.load("input", 100, 100)
        began = time.monotonic()
        system.start()
        reach(progress, 2 * KEYS + 100, system.wait_until)
        say(f"figure: all tasks have committed a result {time.monotonic() - began:.1f} s after the start of the process, "
            f"which has used {cpu_seconds(system):.1f} s of CPU")


@case
def a_large_store_with_scattered_keys() -> None:
    with site_with("input", "output") as site:
        site.load("input", 5 * KEYS, 5 * KEYS)
        system = site.start("ours", "latest", "latest")
        reach(site.progress("latest", "input"), 5 * KEYS, system.wait_until)
        io = dict(line.split(": ") for line in Path(f"/proc/{system.pid}/io").read_text().splitlines())
        stored = sum(file.stat().st_blocks * 512 for file in site.folder.glob("state-*/*/*_*.*"))
        say(f"figure: {cpu_seconds(system) / (5 * KEYS) * 1e6:.1f} µs of CPU a record, "
            f"{int(io['write_bytes']) >> 20} MiB written, files of {stored >> 20} MiB")


def live_delays_ms(at: str, a_second: int) -> list[float]:
    """Writes records for ten seconds. Gives the sorted times from a record to its committed result."""
    producer = Producer({"bootstrap.servers": at, "linger.ms": 0})
    consumer = Consumer({"bootstrap.servers": at, "group.id": "delays"})
    consumer.assign([TopicPartition("output", number, 0) for number in range(PARTITIONS)])
    began, sent, delays = time.time(), 0, []
    while time.time() < began + 10:
        if time.time() >= began + sent / a_second:
            producer.produce("input", "live", f"key-{sent}")
            sent += 1
        if (result := consumer.poll(0.001)) is not None and result.timestamp()[1] > (began + 2) * 1000:
            delays.append(time.time() * 1000 - result.timestamp()[1])
    producer.flush(60)
    consumer.close()
    return sorted(delays)


@case
def watermarks_on_and_off() -> None:
    with site_with("input", "output") as site:
        site.load("input", RECORDS, KEYS)
        for number, is_on in enumerate(["true", "false"] * 3):
            name = f"regroup-{number}"
            system, moved = site.start("ours", "regroup", name, f"watermarks.enable={is_on}"), f"{name}-by-end-repartition"
            reach(site.progress(name, "input"), RECORDS, system.wait_until)
            reach(site.progress(name, moved), site.end(moved), system.wait_until)
            say(f"figure: watermarks {is_on}: {cpu_seconds(system) / RECORDS * 1e6:.2f} µs of CPU a record")
            for a_second in [7, 200] if number < 2 else []:
                delays = live_delays_ms(site.at, a_second)
                say(f"figure: at {a_second} records a second, a result takes {delays[len(delays) // 2]:.0f} ms, "
                    f"p95 {delays[len(delays) * 95 // 100]:.0f} ms")
            system.kill()


if __name__ == "__main__":
    main()
