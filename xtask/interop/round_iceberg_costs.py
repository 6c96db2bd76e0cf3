"""Measures our Iceberg sink beside Apache Iceberg's in Kafka Connect. Use a release build on an idle machine.

It prints the figures, and judges only the tables. Both workers write the same RECORDS (default 1,000,000) of JSON once to
warm up, and then five times for the median. Then our worker fills TABLES (default 4) tables of the built-in catalog with
COMMITS (default 120) commits each, about one a second, and merges their files.
"""
import json
import os
import random
import re
import statistics
import time
from contextlib import ExitStack
from functools import cache
from pathlib import Path

from confluent_kafka import Producer
from pyiceberg.table import StaticTable

import maven
from harness import AT_END, LONG_PATIENCE_S, case, equal, eventually, main, reach, run
from lake.readers import DuckDb, Lake, PyIceberg
from processes import CLI, QUICK_GROUPS, Endpoint, Platform, Watch, Worker, temporary_folder

RECORDS = int(os.environ.get("RECORDS", "1000000"))
TABLES = int(os.environ.get("TABLES", "4"))
COMMITS = int(os.environ.get("COMMITS", "120"))
# The rows of a commit. They make a file of about 1 MB, so merges reach their largest size.
ROWS = int(os.environ.get("ROWS", "2000"))
# Java's sink looks for due commits only when a poll ends, which this interval limits.
WORKER = {"offset.flush.interval.ms": 1000, "value.converter.schemas.enable": "false",
          "key.converter": "org.apache.kafka.connect.converters.ByteArrayConverter"}
RUNS = 5


def order(number: int) -> str:
    return json.dumps({"id": number, "customer": f"customer {number * 7919 % 100_003}", "city": f"city {number % 97}",
                       "total": number % 10_007 + 0.25, "paid": number % 3 == 0, "note": "a note of an ordinary length"})


class Bench:
    def __init__(self) -> None:
        self.folder = AT_END.enter_context(temporary_folder())
        self.broker = AT_END.enter_context(Platform(self.folder, QUICK_GROUPS)).serving()
        self.cpu_us: dict[str, float] = {}
        self.lake = Lake(AT_END)
        self.pyiceberg, self.duckdb = PyIceberg(self.lake), DuckDb(self.lake)
        self.producer = Producer({"bootstrap.servers": self.broker.at, "enable.idempotence": True, "log_level": 0})
        for topic in ("orders", "control-iceberg"):
            run([CLI, "-b", self.broker.at, "topic", "create", topic, "-p", "1"])
        for number in range(RECORDS):
            self.producer.produce("orders", order(number))
            if number % 50_000 == 0:
                self.flush()
        self.flush()

    def flush(self) -> None:
        equal(self.producer.flush(LONG_PATIENCE_S), 0, "unsent records")

    def ours(self, name: str) -> Worker:
        return Worker(self.broker, name, WORKER)

    def java(self) -> Worker:
        """The heap and the collector are those of Kafka's connect-distributed.sh."""
        kafka, jars = Path(os.environ["KAFKA_HOME"]), maven.class_path(self.folder, "iceberg-sink")
        command = ["env", "-u", "JDK_JAVA_OPTIONS", "AWS_EC2_METADATA_DISABLED=true", "java", "-Xms256m", "-Xmx2g", "-XX:+UseG1GC",
                   "-XX:MaxGCPauseMillis=20", "-XX:InitiatingHeapOccupancyPercent=35", f"-Dlog4j2.configurationFile={kafka}/log4j2.yaml",
                   "-cp", f"{kafka}/libs/*:{jars}", "org.apache.kafka.connect.cli.ConnectDistributed"]
        return Worker(self.broker, "java", WORKER, "plugin.discovery=service_load", command=command)

    def add_sink(self, worker: Worker, name: str) -> str:
        """Gives the table's name."""
        worker.put(name, {"connector.class": "org.apache.iceberg.connect.IcebergSinkConnector", "topics": "orders", **self.lake.settings(),
                          "iceberg.tables": f"costs.{name}", "iceberg.tables.auto-create-enabled": "true",
                          "iceberg.control.commit.interval-ms": 5000})
        return f"costs.{name}"

    def wait(self, worker: Worker, table: str, count: int) -> None:
        """Waits until the table has so many rows. It asks the worker only if the work stalls, because that costs time."""
        def rows() -> int:
            snapshot = self.pyiceberg.catalogue.table_exists(table) and self.pyiceberg.table(table).current_snapshot()
            return int(snapshot.summary["total-records"]) if snapshot else 0

        reach(rows, count, Watch([worker], failed_s=0).wait_until)

    def check(self, table: str, count: int) -> None:
        found = self.duckdb.run(f"SELECT count(*) AS rows, count(DISTINCT id) AS ids, max(id) AS last FROM lake.{table}")
        equal(found, [{"rows": count, "ids": count, "last": count - 1}], table)

    def copy(self, worker: Worker, side: str) -> None:
        worker.call("GET /health")
        costs = []
        for turn in range(1 + RUNS):
            cpu_s, began = worker.cpu_s(), time.monotonic()
            table = self.add_sink(worker, f"{side}_{turn}")
            self.wait(worker, table, RECORDS)
            costs.append((worker.cpu_s() - cpu_s) * 1e6 / RECORDS)
            print(f"{side}, run {turn}, {RECORDS} records: {costs[-1]:.2f} CPU µs a record, "
                  f"{time.monotonic() - began:.1f} s, {worker.memory_mb():.0f} MB at most", flush=True)
            worker.call(f"DELETE /connectors/{side}_{turn}")
            self.check(table, RECORDS)
        self.cpu_us[side] = statistics.median(costs[1:])
        print(f"{side}, warm: {self.cpu_us[side]:.2f} CPU µs a record", flush=True)
        if len(self.cpu_us) == 2:
            print(f"ours needs {self.cpu_us['ours'] / self.cpu_us['java']:.2f} of Java's CPU (goal: 0.3)", flush=True)


bench = cache(Bench)


@case
def records_through_our_sink() -> None:
    with bench().ours("ours") as worker:
        bench().copy(worker, "ours")


@case
def records_through_the_java_sink() -> None:
    with bench().java() as worker:
        bench().copy(worker, "java")


def table_counts(worker: Worker, metric: str) -> dict[str, int]:
    worker.must_live()
    status, page = Endpoint(worker.port).send("/metrics", seconds=LONG_PATIENCE_S)
    assert status == 200, page
    return {table: int(count) for table, count in re.findall(rf'headwater_connect_table_{metric}_total.*table="(.*?)".* (\d+)', page)}


def wait_for_rows(worker: Worker, count: int) -> None:
    eventually(lambda: equal(list(table_counts(worker, "rows").values()), [count] * TABLES, "rows"), LONG_PATIENCE_S)


@case
def merges_in_the_built_in_catalog() -> None:
    topics = [f"events{it}" for it in range(TABLES)]
    with ExitStack() as stack:
        directory = stack.enter_context(temporary_folder())
        broker = stack.enter_context(Platform(directory, QUICK_GROUPS, name="merges")).serving()
        cli = [CLI, "-b", broker.at]
        for topic in topics:
            run([*cli, "topic", "create", topic, "-p", "1"])
            run([*cli, "config", "alter", "--topic", topic, "--set", "headwater.iceberg.mode=value_json",
                 "--set", "headwater.iceberg.target.lag.ms=1000"])
        settings: dict[str, object] = {"iceberg.warehouse": directory / "lake"}
        worker = stack.enter_context(Worker(broker, "merges", settings))
        worker.call("GET /health")
        producer, draw = Producer({"bootstrap.servers": broker.at, "enable.idempotence": True, "log_level": 0}), random.Random(0)
        for commit in range(COMMITS):
            for topic in topics:
                for number in range(commit * ROWS, (commit + 1) * ROWS):
                    producer.produce(topic, json.dumps({"id": number, "payload": draw.randbytes(500).hex()}))
            equal(producer.flush(LONG_PATIENCE_S), 0, "unsent records")
            wait_for_rows(worker, (commit + 1) * ROWS)
        for name in table_counts(worker, "rows"):
            facts = {it: table_counts(worker, it)[name] for it in ("commits", "merges", "merged_bytes", "maintenance_failures")}
            scan = StaticTable.from_metadata(str(directory.joinpath("lake", *name.split(".")))).scan(selected_fields=("id",))
            assert sorted(scan.to_arrow()["id"].to_pylist()) == list(range(COMMITS * ROWS)), f"{name} differs from its topic"
            equal(facts["maintenance_failures"], 0, "failures")
            sizes = [it.file.file_size_in_bytes for it in scan.plan_files()]
            print(f"{name}, {facts['commits']} commits: {len(sizes)} data files with {sum(sizes) / 1e6:.0f} MB (goal: 50 for each GB), "
                  f"{facts['merges']} merges wrote {facts['merged_bytes'] / sum(sizes):.2f} times as much (goal: 5)", flush=True)
        print(f"the worker needs {worker.memory_mb():.0f} MB at most (goal: 200)", flush=True)


if __name__ == "__main__":
    main()
