"""Measures the SQL server: CPU beside Kafka Streams, its plans, MAX in a large group, the memory of many queries, and the time of pull queries. It judges no figure.

Both sides run exactly once, on one thread, with their defaults. RECORDS in the environment shortens a run.
"""
import asyncio
import json
import os
import re
import statistics
import time
import zlib
from functools import partial
from pathlib import Path

from confluent_kafka import Producer

from brokers import kcat
from harness import bootstrap, case, equal, eventually, main, reach, say, topic
from processes import SqlServer, command_line
from workloads import PARTITIONS, cpu_seconds, site_with

RECORDS = int(os.environ.get("RECORDS", "3000000"))
KEYS = 1_000_000
QUERIES = 200
PULLS_A_SECOND, PULL_SECONDS, CONNECTIONS = 5_000, 10, 16
RUNS = int(os.environ.get("RUNS", "3"))

INPUT = """SET 'auto.offset.reset' = 'earliest';
CREATE STREAM input (k STRING KEY, id BIGINT, city STRING, cents BIGINT, note STRING) WITH (kafka_topic='input', value_format='json');"""
# Workloads.java has the twins.
WORKLOADS = {
    "json-filter": "CREATE STREAM output WITH (kafka_topic='output') AS SELECT k, id, city FROM input WHERE cents >= 100;",
    "json-count": "CREATE TABLE output WITH (kafka_topic='output') AS SELECT k, COUNT(*) AS n FROM input GROUP BY k;",
}
TABLE_SUM = """CREATE TABLE rows (k STRING PRIMARY KEY, city STRING, cents BIGINT) WITH (kafka_topic='input', value_format='json');
CREATE TABLE output WITH (kafka_topic='output') AS SELECT city, SUM(cents) AS cents FROM rows GROUP BY city;"""
# The plan and the aggregates of ksqlDB.
IN_PLACE = """SET 'ksql.query.repartition.sources' = 'false'; SET 'ksql.query.standard.aggregates' = 'false';
SET 'ksql.query.overflow.wraps' = 'true';"""
PLANS = {"in-place": IN_PLACE, "default": ""}


def load(site, records: int, keys: int, note_bytes: int, first: int = 0) -> None:
    """Writes records as Load.java does, with the same partitioner."""
    producer = Producer({"bootstrap.servers": site.at, "partitioner": "murmur2_random", "linger.ms": 50,
                         "queue.buffering.max.messages": records + 1})
    for it in range(first, first + records):
        value = f'{{"id":{it},"city":"city-{it % 100}","cents":{it % 1_000},"note":"{it:0{note_bytes}x}"}}'
        producer.produce("input", value, f"key-{it * 618_031 % keys}", timestamp=site.hour_ms + it // 10)
    equal(producer.flush(600), 0, "the unwritten records")


def group_named(site, prefix: str) -> str:
    found = re.search(re.escape(prefix) + "[0-9a-f]+", str(command_line("-b", site.at, "group", "list")))
    assert found, f"no group begins with {prefix}"
    return found[0]


def results(site) -> tuple[int, int]:
    """The count and a checksum of the last values in one partition of the output."""
    lines = kcat(site.at, "-C", "-t", "output", "-p", "0", "-e", "-q", "-f", "%k %s\\n", timeout=300).splitlines()
    last = dict(line.split(" ", 1) for line in lines)
    assert last, "the output is empty"
    return len(last), sum(zlib.crc32(f"{key} {value}".encode()) for key, value in last.items())


def own_run(site, service: str, script: str) -> tuple[float, tuple[int, int]]:
    """The microseconds of CPU for each record until a query has emptied its repartition topics too, and its results."""
    with SqlServer(site.at, service, 0) as server:
        server.serving()
        before = cpu_seconds(server)
        name = server.run(script)[-1]["commandStatus"]["queryId"]
        group = eventually(partial(group_named, site, f"_headwater-sql-{service}query_{name}_"))
        reach(site.progress(group, "input"), RECORDS, server.wait_until)
        server.wait_until(lambda: equal(server.run(f"EXPLAIN {name};")[0]["queryDescription"]["progress"]["lag"], 0, "the lag"))
        seconds = cpu_seconds(server) - before
        # A pause commits the last results.
        server.run(f"PAUSE {name};")
        found = results(site)
        server.run(f"TERMINATE {name};")
    command_line("-b", site.at, "topic", "delete", "output")
    return seconds / RECORDS * 1e6, found


@case
def cpu_beside_kafka_streams() -> None:
    with site_with("input") as site:
        site.load("input", RECORDS, KEYS, value_bytes=50, form="json")
        for workload, query in WORKLOADS.items():
            command_line("-b", site.at, "topic", "create", "output", "-p", PARTITIONS)
            java, progress = site.start("java", workload, workload), site.progress(workload, "input")
            first, before = reach(progress, RECORDS // 5, java.wait_until), cpu_seconds(java)
            reach(progress, RECORDS, java.wait_until)
            java_us = (cpu_seconds(java) - before) / (RECORDS - first) * 1e6
            java.kill()
            expected = results(site)
            command_line("-b", site.at, "topic", "delete", "output")
            own_us, found = own_run(site, workload, IN_PLACE + INPUT + query)
            equal(found, expected, "the results")
            say(f"figure: {workload}: {own_us:.2f} µs of CPU a record, Java {java_us:.2f}, ratio {own_us / java_us:.2f}")


@case
def cpu_of_the_plans() -> None:
    """Murmur2 has placed the keys, so both plans are right. Their runs take turns."""
    with site_with("input") as site:
        load(site, RECORDS, min(KEYS, RECORDS // 2), 50)
        for workload, query in {**WORKLOADS, "table-sum": TABLE_SUM}.items():
            runs = [{plan: own_run(site, f"{workload}-{plan}-{number}", setting + INPUT + query) for plan, setting in PLANS.items()}
                    for number in range(RUNS)]
            first = None
            for plan in PLANS:
                costs = sorted(run[plan][0] for run in runs)
                median = statistics.median(costs)
                first = first or median
                say(f"figure: {workload}, {plan}: {median:.2f} µs of CPU a record ({costs[0]:.2f} to {costs[-1]:.2f}), "
                    f"ratio {median / first:.2f}")
            equal(len({found for run in runs for _, found in run.values()}), 1, "the count of different results")


def measure_max(cache: str, setting: str) -> None:
    """Each change gives a row a new, scattered value. The time begins when the table has all its rows."""
    value, costs = "id * 618031 % 1000000007", []
    for rows in (1_000, min(KEYS, RECORDS)):
        with site_with("input") as site, SqlServer(site.at, "max", 0) as server:
            load(site, rows, rows, 2)
            name = server.serving().run(
                f"SET 'auto.offset.reset' = 'earliest'; {setting}"
                "CREATE TABLE input (k STRING PRIMARY KEY, id BIGINT) WITH (kafka_topic='input', value_format='json');"
                f"CREATE TABLE output AS SELECT SUM(id) AS ids, MAX({value}) AS high FROM input;")[-1]["commandStatus"]["queryId"]
            progress = site.progress(eventually(partial(group_named, site, f"_headwater-sql-maxquery_{name}_")), "input")
            server.expect("SELECT ids FROM output;", [[sum(range(rows))]])
            before, last = cpu_seconds(server), range(RECORDS, RECORDS + rows)
            load(site, RECORDS, rows, 2, first=rows)
            reach(progress, rows + RECORDS, server.wait_until)
            expected = [[sum(last), max(it * 618031 % 1000000007 for it in last)]]
            eventually(partial(server.expect, "SELECT ids, high FROM output;", expected), 900)
            costs.append((cpu_seconds(server) - before) / RECORDS * 1e6)
            say(f"figure: MAX of {rows} rows, {cache}: {costs[-1]:.2f} µs of CPU a change, ratio {costs[-1] / costs[0]:.2f}")


@case
def max_in_a_small_and_a_large_group() -> None:
    measure_max("with the cache", "")
    measure_max("without a cache", "SET 'cache.max.bytes.buffering' = '0';")


def fill(server: SqlServer, name: str, keys: int) -> None:
    server.run(f"CREATE STREAM orders (id INT KEY, city STRING) WITH (kafka_topic='{name}', value_format='json', partitions=4);")
    rows = "".join(json.dumps({"id": key, "city": f"city {key}"}) for key in range(keys))
    connection = server.connect()
    connection.request("POST", "/inserts-stream", '{"target": "orders"}' + rows)
    equal(connection.getresponse().read().count(b'"ok"'), keys, "the inserted rows")


@case
def the_memory_of_many_queries() -> None:
    """Half of them filter, and half of them count. Each has a repartition topic."""
    name = topic()
    with SqlServer(bootstrap(), name, 0, "ksql.streams.auto.offset.reset=earliest", f"ksql.output.topic.name.prefix={name}") as server:
        fill(server.serving(), name, 1_000)
        for number in range(QUERIES // 2):
            server.run(f"CREATE STREAM s{number} AS SELECT * FROM orders WHERE id >= {number};"
                       f"CREATE TABLE t{number} AS SELECT city, COUNT(*) AS n FROM orders GROUP BY city;")
        for number in range(QUERIES // 2):
            server.expect(f"SELECT SUM(n) FROM t{number};", [[1_000]])
        before = cpu_seconds(server)
        time.sleep(35)
        process = Path(f"/proc/{server.process.pid}")
        peak_kb = int(re.findall(r"VmHWM:\s+(\d+)", (process / "status").read_text())[0])
        say(f"figure: {QUERIES} queries: at most {peak_kb // 1024} MiB, {len(list((process / 'fd').iterdir()))} open files, "
            f"{(cpu_seconds(server) - before) / 35:.2f} cores at rest")


@case
async def the_time_of_pull_queries() -> None:
    name, times = topic(), []

    async def ask(port: int, first: int) -> None:
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        for number in range(first, PULLS_A_SECOND * PULL_SECONDS, CONNECTIONS):
            await asyncio.sleep(began + number / PULLS_A_SECOND - time.monotonic())
            body = json.dumps({"sql": f"SELECT * FROM n WHERE id = {number % 10_000};"})
            sent = time.monotonic()
            writer.write(f"POST /query-stream HTTP/1.1\r\ncontent-length: {len(body)}\r\n\r\n{body}".encode())
            assert b",1]" in await reader.readuntil(b"\r\n0\r\n\r\n"), "the answer lacks the row"
            times.append(time.monotonic() - sent)

    with SqlServer(bootstrap(), name, 0, "ksql.streams.auto.offset.reset=earliest") as server:
        fill(server.serving(), name, 10_000)
        server.run(f"CREATE TABLE n WITH (kafka_topic='{name}-n') AS SELECT id, COUNT(*) AS n FROM orders GROUP BY id;")
        server.expect("SELECT SUM(n) FROM n;", [[10_000]])
        began, before = time.monotonic(), cpu_seconds(server)
        await asyncio.gather(*(ask(server.port, first) for first in range(CONNECTIONS)))
        times.sort()
        say(f"figure: {len(times) / (time.monotonic() - began):.0f} pull queries a second: median {times[len(times) // 2] * 1e3:.2f} ms, "
            f"p99 {times[len(times) * 99 // 100] * 1e3:.2f} ms, {(cpu_seconds(server) - before) / len(times) * 1e6:.0f} µs of CPU each")


if __name__ == "__main__":
    main()
