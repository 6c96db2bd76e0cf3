"""Measures a view's join beside a foreign-key join: topics, CPU time and latency. It judges no figure.

The CPU time is that of the whole platform, with its broker. RECORDS in the environment shortens a run.
"""
import json
import os
import statistics
import time
from collections.abc import Iterator
from contextlib import contextmanager

from confluent_kafka import Consumer, Producer, TopicPartition

from harness import case, equal, main
from pipelines.process import DefaultPlatform
from processes import temporary_folder

RECORDS = int(os.environ.get("RECORDS", "500000"))
RUNS = int(os.environ.get("RUNS", "3"))
PROBES = 21
PATIENCE_S = 600

TABLE, VIEW = "CREATE TABLE", "CREATE MATERIALIZED VIEW"
PLAIN = "SELECT id, customer, cents FROM orders"
JOIN = "SELECT o.id AS id, c.city, o.cents FROM orders o JOIN customers c ON o.customer = c.id"
GROUPS = "SELECT customer, SUM(cents) AS cents FROM orders GROUP BY customer"
JOINED_GROUPS = "SELECT c.city, SUM(o.cents) AS cents FROM orders o JOIN customers c ON o.customer = c.id GROUP BY c.city"
ABOVE_MEAN = "SELECT id, cents FROM orders WHERE cents > (SELECT AVG(cents) FROM orders)"


class Shop:
    """A platform with orders, and a tenth as many customers."""

    def __init__(self, platform: DefaultPlatform, partitions: int, orders: int) -> None:
        self.platform, self.partitions, self.orders = platform, partitions, orders
        self.producer = Producer({"bootstrap.servers": platform.at, "partitioner": "murmur2_random", "linger.ms": 0,
                                  "allow.auto.create.topics": False, "queue.buffering.max.messages": 2 * orders + 1})
        for name, columns in [("customers", "city STRING"), ("orders", "customer INT, cents INT")]:
            platform.sql.run(f"CREATE TABLE {name} (id INT PRIMARY KEY, {columns}) WITH (kafka_topic='{name}', format='json', partitions={partitions});")
        for it in range(orders // 10):
            self.producer.produce("customers", json.dumps({"city": f"city {it % 100}"}), str(it))
        for it in range(orders):
            self.order(it)
        equal(self.producer.flush(PATIENCE_S), 0, "the unwritten records")

    def order(self, number: int) -> None:
        self.producer.produce("orders", json.dumps({"customer": number * 7_919 % (self.orders // 10), "cents": 1 + number * 618_031 % 100_003}), str(number))

    def start(self, kind: str, select: str) -> int:
        """Waits until the query has caught up, and gives the count of its internal topics."""
        name = self.platform.sql.run(f"{kind} report AS {select};")[0]["commandStatus"]["queryId"]
        deadline, idle = time.monotonic() + PATIENCE_S, 0
        while idle < 3:
            assert time.monotonic() < deadline, "the query does not catch up"
            time.sleep(0.3)
            progress = self.platform.sql.run(f"EXPLAIN {name};")[0]["queryDescription"]["progress"] or {}
            idle = idle + 1 if progress.get("rowsOut") and progress.get("lag") == 0 else 0
        return sum(f"_{name}_" in it for it in self.platform.admin.list_topics().topics)

    def drop(self) -> None:
        self.platform.sql.run("DROP TABLE report DELETE TOPIC;")

    def cost(self, kind: str, select: str) -> tuple[float, int, int]:
        """The microseconds of CPU for each order, the internal topics, and the sum of the result."""
        before = self.platform.cpu_s()
        topics = self.start(kind, select)
        seconds = self.platform.cpu_s() - before
        total = self.platform.sql.table("report", "SUM(CAST(cents AS BIGINT)) AS n")[0]["n"]
        self.drop()
        return seconds / self.orders * 1e6, topics, total

    def latency_ms(self, kind: str, select: str, first: int) -> float:
        """The median time from a new order to its committed result."""
        self.start(kind, select)
        consumer = Consumer({"bootstrap.servers": self.platform.at, "group.id": "unused", "fetch.wait.max.ms": 5})
        places = [TopicPartition("REPORT", it) for it in range(self.partitions)]
        consumer.assign([TopicPartition("REPORT", it.partition, consumer.get_watermark_offsets(it)[1]) for it in places])
        times = []
        for number in range(first, first + PROBES):
            # The pauses differ, so that the orders come at all phases of the commit interval.
            while consumer.poll(0.15 + number * 37 % 100 / 1_000):
                pass
            began = time.monotonic()
            self.order(number)
            assert consumer.poll(30), "an order has no result"
            times.append(time.monotonic() - began)
            equal(self.producer.flush(PATIENCE_S), 0, "the unwritten records")
        consumer.close()
        self.drop()
        return statistics.median(times) * 1e3


@contextmanager
def shop(partitions: int, orders: int) -> Iterator[Shop]:
    with temporary_folder() as folder, DefaultPlatform(folder) as platform:
        yield Shop(platform.serving(), partitions, orders)


@case
def cpu_beside_a_foreign_key_join() -> None:
    """The two kinds take turns. The cost of a join is that of its query, less that of the same query without it."""
    for partitions in (1, 4):
        with shop(partitions, RECORDS) as site:
            runs = [{(kind, select): site.cost(kind, select) for kind in (TABLE, VIEW) for select in (PLAIN, JOIN)} for _ in range(RUNS)]
            equal(len({total for run in runs for _, _, total in run.values()}), 1, "the count of different results")
            for kind in (TABLE, VIEW):
                alone, joined = (statistics.median(run[kind, select][0] for run in runs) for select in (PLAIN, JOIN))
                print(f"figure: {partitions} partitions, {kind}: {alone:.1f} µs of CPU an order and {runs[0][kind, PLAIN][1]} topics, "
                      f"with a join {joined:.1f} µs and {runs[0][kind, JOIN][1]} topics")


@case
def cpu_of_ten_times_the_rows() -> None:
    """The two sizes take turns, each time on a new platform."""
    def costs(orders: int) -> list[float]:
        with shop(4, orders) as site:
            return [site.cost(VIEW, select)[0] for select in (JOIN, JOINED_GROUPS, ABOVE_MEAN)]

    runs = [(costs(RECORDS // 5), costs(RECORDS * 2)) for _ in range(RUNS)]
    for place, name in enumerate(("a join", "a join with groups", "rows above the mean")):
        few, many = (statistics.median(run[size][place] for run in runs) for size in (0, 1))
        print(f"figure: {name}: {few:.1f} µs of CPU an order, and {many:.1f} with ten times the rows, ratio {10 * many / few:.1f}")


@case
def the_latency_that_a_join_adds() -> None:
    for partitions in (1, 4):
        with shop(partitions, 1_000) as site:
            first = site.orders
            for name, selects in [("rows", (PLAIN, JOIN)), ("groups", (GROUPS, JOINED_GROUPS))]:
                for kind in (TABLE, VIEW):
                    alone, joined = (site.latency_ms(kind, select, first + PROBES * place) for place, select in enumerate(selects))
                    first += 2 * PROBES
                    print(f"figure: {partitions} partitions, {kind}, {name}: {alone:.0f} ms, with a join {joined:.0f} ms")


if __name__ == "__main__":
    main()
