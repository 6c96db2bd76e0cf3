"""A broker, a registry and two workers that write topics to tables, and the comparison of each table with its topic."""
import itertools
import threading
from collections import Counter
from collections.abc import Callable, Hashable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from typing import Any

from confluent_kafka import Producer

from harness import LONG_PATIENCE_S, equal, run, say
from lake.feeds import PARTITIONS, Avro, Bytes, Feed, Json, Plain
from lake.readers import DuckDb, Lake, PyIceberg, Reader, Row
from processes import CLI, QUICK_GROUPS, QUICK_WORKER, Platform, Program, Registry, Server, Watch, Worker, temporary_folder

# The records of one feed in a transaction, and the transactions that one step writes at most.
RECORDS, TRANSACTIONS = 12, 10
PAUSE_S = 0.3
FAILED_S = 45


def frozen(value: Any) -> Hashable:
    """A column that a record lacks is null in the table, so nulls are left out. A record without headers may have null or none."""
    if isinstance(value, dict):
        return tuple((key, frozen(it)) for key, it in sorted(value.items()) if it is not None and (key, it) != ("headers", []))
    return tuple(map(frozen, value)) if isinstance(value, list) else value


def same_rows(found: list[Row], wanted: list[Row], what: str) -> None:
    """Rows that are missing raise an AssertionError, because they may still come. A wrong or repeated row raises another error."""
    has, needs = Counter(map(frozen, found)), Counter(map(frozen, wanted))
    extra, lacks = list(has - needs), list(needs - has)
    if extra:
        say(f"{what}\nhas {extra[:3]}\nand lacks {lacks[:3]}")
        raise RuntimeError(f"{what} has {len(extra)} wrong or repeated rows and lacks {len(lacks)}; the round's log shows some")
    assert not lacks, f"{what} lacks {len(lacks)} of {len(wanted)} rows, such as {lacks[0]}"


class Pipelines:
    WORKERS: tuple[type[Worker], ...] = (Worker, Worker)
    FEEDS: tuple[type[Feed], ...] = (Bytes, Json, Avro, Plain)
    TARGET_LAG_MS = 2000

    def __init__(self, at_end: ExitStack, lake: Lake | None = None, name: str = "lake") -> None:
        self.folder = at_end.enter_context(temporary_folder())
        self.broker = at_end.enter_context(Platform(self.folder, QUICK_GROUPS, name=f"{name} broker")).serving()
        self.registry = at_end.enter_context(Registry(self.broker.at, name=f"{name} registry"))
        self.lake = lake or Lake(at_end)
        settings = {**QUICK_WORKER, **self.lake.settings(), "iceberg.refresh.interval.ms": 500, "schema.registry.url": self.registry.url}
        self.workers = [at_end.enter_context(kind(self.broker, "lake", settings, name=f"{name} worker {number}"))
                        for number, kind in enumerate(self.WORKERS)]
        self.watch = Watch(self.workers, self.broker, self.registry, failed_s=FAILED_S)
        self.workers[0].call("GET /health")
        self.pyiceberg, self.duckdb = PyIceberg(self.lake), DuckDb(self.lake)
        self.readers: list[Reader] = [self.pyiceberg, self.duckdb]
        self.bytes, self.json, self.avro, *_ = self.feeds = [self.feed(kind) for kind in self.FEEDS]
        self.numbers, self.failure = itertools.count(), None
        self.producers = {fate: Producer({"bootstrap.servers": self.broker.at, "transactional.id": fate, "log_level": 0})
                          for fate in ["committed", "aborted"]}
        for producer in self.producers.values():
            producer.init_transactions(LONG_PATIENCE_S)

    @property
    def plain(self) -> Plain:
        return self.feeds[self.FEEDS.index(Plain)]

    def command_line(self, *words: str, fails: bool = False) -> str:
        return run([CLI, "-b", self.broker.at, *words], fails=fails)

    def iceberg(self, *words: str, fails: bool = False) -> str:
        return self.command_line("iceberg", *words, "--connect", f"127.0.0.1:{self.workers[0].port}", fails=fails)

    def feed(self, kind: type[Feed]) -> Any:
        topic = f"{kind.__name__.lower()}_orders"
        self.command_line("topic", "create", topic, "-p", str(PARTITIONS))
        return kind(self.broker, self.registry, topic)

    def configure(self, topic: str, mode: str, *more: str) -> None:
        settings = [f"mode={mode}", f"target.lag.ms={self.TARGET_LAG_MS}", *more]
        self.command_line("config", "alter", "--topic", topic, *(f"--set=headwater.iceberg.{it}" for it in settings))

    def drop(self, table: str) -> None:
        self.pyiceberg.catalogue.drop_table(table)

    def start(self) -> None:
        """Writes records first, so that each table needs a backfill."""
        self.write()
        self.configure(self.bytes.topic, self.bytes.MODE, "partition.spec=hour(_kafka.timestamp)")
        for feed in (self.json, self.avro):
            self.configure(feed.topic, feed.MODE)
        self.workers[0].put("plain", {**self.plain.connector(), **self.lake.settings()})

    def write(self, has_misfits: bool = False) -> None:
        """Writes two transactions whose records interleave, and aborts one."""
        for producer in self.producers.values():
            producer.begin_transaction()
        for _ in range(2):
            for fate, producer in self.producers.items():
                for number, feed in itertools.product(itertools.islice(self.numbers, RECORDS // 2), self.feeds):
                    feed.committed += feed.produce(producer, number, has_misfits) * (fate == "committed")
                equal(producer.flush(LONG_PATIENCE_S), 0, "unsent records")
        self.producers["aborted"].abort_transaction(LONG_PATIENCE_S)
        self.producers["committed"].commit_transaction(LONG_PATIENCE_S)

    @contextmanager
    def writing(self, pause_s: float = PAUSE_S, transactions: int = TRANSACTIONS) -> Iterator[None]:
        """Writes before, during and after the block. The work has a limit, so a slow machine gets no backlog."""
        ended = threading.Event()

        def work() -> None:
            for _ in range(transactions):
                if not ended.wait(pause_s):
                    self.write()

        self.write()
        with ThreadPoolExecutor(1) as pool:
            writer = pool.submit(work)
            try:
                yield
            finally:
                ended.set()
            writer.result()
        self.write()

    def kill(self, *victims: Server | Program) -> None:
        """Strikes right after a commit, while records arrive. The group's offsets may then be older than those in the table."""
        def snapshots() -> list[int | None]:
            return [self.pyiceberg.table(feed.table).metadata.current_snapshot_id for feed in self.feeds]

        before = snapshots()
        with self.writing():
            self.wait(lambda: equal(snapshots() != before, True, "a new snapshot"))
            say(f"killing {', '.join(it.name for it in victims)}")
            for victim in victims:
                victim.kill()
            for victim in victims:
                victim.start()

    def wait(self, check: Callable[[], object]) -> None:
        """Repeats the check. Once a wait has failed, the later ones fail at once."""
        if self.failure:
            raise RuntimeError(f"an earlier case has failed: {self.failure}")
        try:
            self.watch.wait_until(check)
        except Exception as error:
            self.failure = error
            raise

    def arrived(self, table: str, count: int) -> None:
        """Waits until the manifests list so many rows. That costs less than reading them."""
        def check() -> None:
            found = sum(it.file.record_count for it in self.pyiceberg.table(table).scan().plan_files())
            assert found >= count, f"{table} has {found} of {count} rows"

        self.wait(check)

    def compare(self, feed: Feed, condition: str = "true", test: Callable[[Row], bool] = lambda _: True) -> None:
        """`test` says the same as `condition`."""
        wanted = list(filter(test, feed.rows()))
        assert wanted, f"no record of {feed.topic} meets {condition}"
        for reader in self.readers:
            same_rows(reader.rows(feed.table, condition), wanted, f"{feed.table} where {condition} in {type(reader).__name__}")

    def settle(self) -> None:
        """Each reader must find the consumer's rows in each table."""
        for feed in self.feeds:
            self.arrived(feed.table, len(feed.rows()))
            self.compare(feed)
        say("all is equal")

    def check_types(self) -> None:
        for feed in self.feeds:
            schema, wanted = self.pyiceberg.table(feed.table).schema(), feed.TYPES[feed.is_evolved]
            equal({name: str(schema.find_type(name)) for name in wanted}, wanted, f"the types in {feed.table}")

    def evolve(self) -> None:
        """Old and new records alternate, so that an old record also follows the change of the table."""
        for is_evolved in (True, False, True):
            for feed in self.feeds:
                feed.is_evolved = is_evolved
            self.write()
