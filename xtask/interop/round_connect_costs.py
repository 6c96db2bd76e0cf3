"""Measures a Connect worker. It prints the figures, and judges none. Use a release build on an idle machine.

  sources      the CPU time and peak memory for a snapshot, and for the same number of inserts that are streamed
  sinks        the same for each sink
  transaction  the memory while one transaction of --transaction-rows passes, as JSON without schemas
  dead-sink    the memory while a source goes on and the server of a sink is dead
  latency      the time from the start of a commit to its record, at 1,000 changes a second

Each figure of ours comes from a new process. With --java it measures one Java worker instead, which does each task twice, so
that the second figure is warm. Its peak memory is that of its whole life. The broker is the platform's in both cases.
"""
import argparse
import itertools
import shlex
import statistics
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path

from confluent_kafka import KafkaException, TopicPartition

from connectors.sinks import ROW, S3, OpenSearch, PostgresCopy, Sink
from connectors.sources import SOURCES, Change, MySql, Postgres, Source
from consumers import consumer
from harness import LONG_PATIENCE_S, reach
from processes import QUICK_GROUPS, Platform, Server, Worker, start_ports_at, temporary_folder

PARTS = ["sources", "sinks", "transaction", "dead-sink", "latency"]
SINKS = [PostgresCopy, S3, OpenSearch]
CHANGES_A_SECOND = 1_000
# Our defaults. Java's would make each 16 KB wait for the broker's disk, and would commit once a minute.
JAVA = {"producer.batch.size": 524_288, "offset.flush.interval.ms": 1_000}
SCHEMALESS = {f"{side}.converter{name}": value for side in ("key", "value")
              for name, value in [("", "org.apache.kafka.connect.json.JsonConverter"), (".schemas.enable", "false")]}


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("platform", type=lambda it: str(Path(it).resolve()), help="the program headwater-platform")
    parser.add_argument("--java", help="a command that becomes Java's worker, such as connect-distributed.sh; it gets a properties file")
    parser.add_argument("--parts", default=",".join(PARTS), help="default: %(default)s")
    parser.add_argument("--systems", default=",".join(dict.fromkeys(it.SERVER for it in SOURCES + SINKS)), help="default: %(default)s")
    parser.add_argument("--rows", type=int, default=200_000, help="default: %(default)s")
    parser.add_argument("--transaction-rows", type=int, default=5_000_000, help="default: %(default)s")
    parser.add_argument("--seconds", type=int, default=10, help="how long the latency is measured; default: %(default)s")
    parser.add_argument("--port", type=int, default=19_800, help="the first of 30 free ports; default: %(default)s")
    options = parser.parse_args()
    if unknown := set(options.parts.split(",")) - set(PARTS) | set(options.systems.split(",")) - {it.SERVER for it in SOURCES + SINKS}:
        parser.error(f"unknown parts or systems: {unknown}")
    return options


class Bench:
    def __init__(self, options: argparse.Namespace, at_end: ExitStack) -> None:
        self.options, self.names = options, (f"t{number}" for number in itertools.count())
        self.folder = at_end.enter_context(temporary_folder())
        self.broker = at_end.enter_context(Platform(self.folder, QUICK_GROUPS, program=[options.platform])).serving()
        self.probe = consumer(self.broker.at)
        at_end.callback(self.probe.close)
        self.java = self.start(shlex.split(options.java), JAVA, at_end) if options.java else None
        self.runs = ["first", "warm"] if self.java else ["ours"]

    def start(self, command: list[str], settings: dict[str, object], at_end: ExitStack) -> Worker:
        worker = at_end.enter_context(Worker(self.broker, next(self.names), settings, command=command))
        worker.call("GET /health")
        return worker

    def chosen(self, kinds: list[type]) -> list[type]:
        """Java's worker has no plugin here for the other systems."""
        return [it for it in kinds if it.SERVER in self.options.systems.split(",")
                and (not self.java or it.SERVER in ("postgres", "mysql", "mongodb"))]

    @contextmanager
    def server(self, name: str) -> Iterator[Server]:
        with Server(name) as server:
            server.start()
            yield server

    @contextmanager
    def worker(self) -> Iterator[Worker]:
        """A worker without connectors."""
        with ExitStack() as at_end:
            worker = self.java or self.start([self.options.platform, "connect"], {}, at_end)
            yield worker
            for name in worker.call("GET /connectors"):
                worker.call(f"DELETE /connectors/{name}")

    def add_source(self, worker: Worker, source: Source, settings: dict[str, object]) -> None:
        if self.java and isinstance(source, MySql):
            settings = {**settings, "schema.history.internal.kafka.bootstrap.servers": self.broker.at,
                        "schema.history.internal.kafka.topic": f"{source.name}-history"}
        worker.put(source.name, {**source.config(partitions=1), **settings})

    def add_sink(self, worker: Worker, sink: Sink, source: Source) -> str:
        settings = {key: value for key, value in sink.settings().items() if not key.startswith(("transforms", "predicates"))}
        if isinstance(sink, OpenSearch):
            settings |= {"transforms": "row", "transforms.row.type": ROW["type"], "key.ignore": "true"}
        if isinstance(sink, S3):
            settings["flush.size"] = 50_000
        name = next(self.names)
        worker.put(name, {**settings, "topics": source.topic})
        return name

    def written(self, worker: Worker, source: Source, count: int) -> None:
        def end() -> int:
            try:
                return self.probe.get_watermark_offsets(TopicPartition(source.topic, 0), timeout=LONG_PATIENCE_S)[1]
            except KafkaException:
                return 0

        reach(lambda: source.topic in self.probe.list_topics(timeout=LONG_PATIENCE_S).topics, 1, worker.wait_until)
        reach(end, count, worker.wait_until)

    def committed(self, worker: Worker, name: str, source: Source, count: int) -> None:
        group = consumer(self.broker.at, f"connect-{name}")
        reach(lambda: group.committed([TopicPartition(source.topic, 0)], LONG_PATIENCE_S)[0].offset, count, worker.wait_until)
        group.close()

    @contextmanager
    def measured(self, worker: Worker, what: str) -> Iterator[None]:
        cpu_s, began = worker.cpu_s(), time.monotonic()
        yield
        print(f"{what:58} {worker.cpu_s() - cpu_s:7.2f} CPU s {time.monotonic() - began:6.1f} s {worker.memory_mb():6.0f} MB at most", flush=True)

    @contextmanager
    def streaming(self, source: Source, settings: dict[str, object]) -> Iterator[Worker]:
        """The source has sent two records: a snapshot of one row, and a change."""
        source.fill(range(-1, 0))
        with self.worker() as worker:
            self.add_source(worker, source, settings)
            self.written(worker, source, 1)
            source.fill(range(1))
            self.written(worker, source, 2)
            yield worker

    def quarters(self, worker: Worker, source: Source, rows: int) -> str:
        """Inserts the rows, and gives the peak memory after each quarter of their records."""
        peaks = []
        with ThreadPoolExecutor(1) as pool:
            filled = pool.submit(source.fill, range(1, rows + 1))
            for quarter in range(1, 5):
                self.written(worker, source, 2 + rows * quarter // 4)
                peaks.append(f"{worker.memory_mb():.0f}")
            filled.result()
        return f"  MB at most after each quarter: {', '.join(peaks)}"

    def sources(self) -> None:
        rows = self.options.rows
        for kind in self.chosen(SOURCES):
            with self.server(kind.SERVER) as server:
                for run in self.runs:
                    source = kind(server, next(self.names))
                    source.fill(range(rows))
                    with self.worker() as worker, self.measured(worker, f"{kind.SERVER} source, snapshot of {rows}, {run}"):
                        self.add_source(worker, source, {})
                        self.written(worker, source, rows)
                    source = kind(server, next(self.names))
                    with self.streaming(source, {}) as worker, self.measured(worker, f"{kind.SERVER} source, {rows} inserts, {run}"):
                        source.fill(range(1, rows + 1))
                        self.written(worker, source, 2 + rows)

    def sinks(self) -> None:
        rows = self.options.rows
        with self.server(Postgres.SERVER) as server, self.worker() as worker:
            source = Postgres(server, next(self.names))
            source.fill(range(rows))
            self.add_source(worker, source, {})
            self.written(worker, source, rows)
        for kind, run in itertools.product(self.chosen(SINKS), self.runs):
            with self.server(kind.SERVER) as server, self.worker() as worker:
                sink = kind(server, self.folder)
                with self.measured(worker, f"{kind.SERVER} sink, {rows} records, {run}"):
                    self.committed(worker, self.add_sink(worker, sink, source), source, rows)

    def transaction(self) -> None:
        rows = self.options.transaction_rows
        for kind in self.chosen(SOURCES):
            with self.server(kind.SERVER) as server:
                source = kind(server, next(self.names))
                with self.streaming(source, SCHEMALESS) as worker:
                    with self.measured(worker, f"{kind.SERVER} source, {rows} inserts without schemas"):
                        peaks = self.quarters(worker, source, rows)
                    print(peaks, flush=True)

    def dead_sink(self) -> None:
        rows = self.options.rows
        for kind in self.chosen(SINKS):
            with self.server(Postgres.SERVER) as origin, self.server(kind.SERVER) as server:
                source = Postgres(origin, next(self.names))
                with self.streaming(source, {}) as worker:
                    self.committed(worker, self.add_sink(worker, kind(server, self.folder), source), source, 2)
                    server.kill()
                    with self.measured(worker, f"postgres source and a dead {kind.SERVER} sink, {rows} inserts"):
                        peaks = self.quarters(worker, source, rows)
                    print(peaks, flush=True)

    def latency(self) -> None:
        for kind in self.chosen(SOURCES):
            with self.server(kind.SERVER) as server:
                for run in self.runs:
                    source = kind(server, next(self.names))
                    with self.streaming(source, {}):
                        print(f"{kind.SERVER} source, {run}: {self.delays(source)}", flush=True)

    def delays(self, source: Source) -> str:
        count, reader = self.options.seconds * CHANGES_A_SECOND, consumer(self.broker.at)

        def write() -> list[float]:
            """One commit takes all changes that are due, so a slow disk does not lower the rate."""
            began, times = time.monotonic(), []
            while (done := len(times)) < count:
                time.sleep(max(0, began + (done + 1) / CHANGES_A_SECOND - time.monotonic()))
                due = min(count, max(done + 1, int((time.monotonic() - began) * CHANGES_A_SECOND)))
                times += [time.monotonic()] * (due - done)
                source.apply([Change(None, number, number) for number in range(done + 1, due + 1)])
            return times

        def arrival() -> float:
            message = reader.poll(LONG_PATIENCE_S)
            assert message is not None and not message.error(), f"no record has come: {message and message.error()}"
            return time.monotonic()

        # The reader is connected once it has the change before the first one.
        reader.assign([TopicPartition(source.topic, 0, 1)])
        arrival()
        with ThreadPoolExecutor(1) as pool:
            writing = pool.submit(write)
            arrivals, commits = [arrival() for _ in range(count)], writing.result()
        reader.close()
        ms = statistics.quantiles([1000 * (arrived - committed) for arrived, committed in zip(arrivals, commits)], n=100)
        return f"from commit to record, {count} changes in {len(set(commits))} commits: p50 {ms[49]:.1f} ms, p99 {ms[98]:.1f} ms"


if __name__ == "__main__":
    chosen = arguments()
    start_ports_at(chosen.port)
    with ExitStack() as stack:
        bench = Bench(chosen, stack)
        for part in chosen.parts.split(","):
            getattr(bench, part.replace("-", "_"))()
