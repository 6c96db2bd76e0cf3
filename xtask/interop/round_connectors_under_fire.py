"""Each source feeds each sink while rows change, and while two workers, the servers and the broker are killed.

After each blow the topics and all copies must equal the tables, and no journal may hold a record twice. With exactly-once
sources no change may come twice. HEADWATER_PLATFORM names the binary. SEED chooses the long form, with random blows and
snapshots that are cut short. SYSTEMS, such as `postgres,s3`, leaves the other systems out.
"""
import itertools
import os
import random
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import cache

from connectors.sinks import SINKS, Copy, Journal, PostgresCopy, PostgresJournal
from connectors.sources import OUTAGES, SOURCES, Change, Source
from connectors.topics import TOMBSTONE, Topic
from consumers import consumer
from harness import AT_END, LONG_PATIENCE_S, case, equal, eventually, main, say
from processes import QUICK_GROUPS, QUICK_WORKER, Platform, Program, Server, Watch, Worker, temporary_folder

SEED = os.environ.get("SEED")
SYSTEMS = os.environ.get("SYSTEMS", "").split(",") if "SYSTEMS" in os.environ else {kind.SERVER for kind in SOURCES + SINKS}
# The rows before the start, the changes of the largest transaction, and the blows of the long form.
ROWS, LARGE = (20_000, 3_000) if SEED else (100, 60)
RANDOM_BLOWS = 20
# The transactions around each blow, and the pause between two.
BURST, PAUSE_S = 8, 0.2
FAILED_S = 90


class Broken(Exception):
    """A fault that no waiting mends."""


def same(found: set[object], wanted: set[object], what: str) -> None:
    lacks, extra = wanted - found, found - wanted
    assert found == wanted, f"{what} lacks {len(lacks)}, such as {list(lacks)[:3]}, and has {len(extra)} more, such as {list(extra)[:3]}"


def once(items: list[object], what: str) -> None:
    if twice := [item for item, count in Counter(items).items() if count > 1]:
        raise Broken(f"{what} has {len(twice)} twice, such as {twice[:3]}")


def start_all(victims: list[Server | Program]) -> None:
    with ThreadPoolExecutor(len(victims)) as pool:
        list(pool.map(lambda it: it.start(), victims))


@cache
def servers() -> dict[str, Server]:
    """Both cases share them, because their starts cost most."""
    started = {name: AT_END.enter_context(Server(name)) for name in sorted(SYSTEMS)}
    start_all(list(started.values()))
    return started


class Table:
    """Changes a source's rows, and checks its topic. No id is used again, and each change has a higher version."""

    def __init__(self, source: Source, broker: Platform) -> None:
        self.source, self.topic = source, Topic(broker, source.topic)
        self.chance = random.Random(f"{SEED} {source.name}")
        self.numbers = itertools.count(ROWS + 1)
        # The id and the version of each row that a commit has written.
        self.acknowledged: set[tuple[int, int]] = set()
        # No snapshot may follow these many rows of snapshots, once that is known.
        self.snapshot_rows: int | None = None
        source.fill(range(1, ROWS + 1))
        self.rows = source.rows()

    def transaction(self, size: int) -> None:
        """Inserts, updates, changes keys and deletes. The row with the highest version always survives."""
        old = self.chance.sample(list(self.rows), size // 2)
        changes = [Change(None, number, number) for number in itertools.islice(self.numbers, size - len(old))]
        for place, (key, number) in enumerate(zip(old, self.numbers)):
            changes.append(Change(key, [key, number, key, None][place % 4], number))
        try:
            self.source.apply(changes)
        except OUTAGES:
            self.rows = eventually(self.reload, LONG_PATIENCE_S)
            return
        for before, after, version in changes:
            self.rows.pop(before, None)
            if after is not None:
                self.rows[after] = version
                self.acknowledged.add((after, version))

    def reload(self) -> dict[int, int]:
        try:
            return self.source.rows()
        except OUTAGES as error:
            raise AssertionError(error) from error

    def burst(self, midway: threading.Semaphore) -> None:
        """The work does not grow with the time that a blow takes, so a slow machine gets no backlog."""
        large = self.chance.randrange(BURST // 2 - 2, BURST // 2)
        try:
            for step in range(BURST):
                self.transaction(LARGE if step == large else self.chance.randint(8, 16))
                if step == BURST // 2 - 1:
                    midway.release()
                time.sleep(PAUSE_S * self.chance.random() * 2)
        finally:
            midway.release()

    def check(self, is_exactly_once: bool) -> None:
        events, what = self.topic.read(), f"the topic {self.topic.name}"
        changes = [(it.key, it.op, it.version) for it in events if it.op != "r"]
        if is_exactly_once:
            once(changes, what)
        if self.snapshot_rows not in (None, len(events) - len(changes)):
            raise Broken(f"{what} has another snapshot")
        newest = {it.key: it.version for it in events}
        same({it for it in newest.items() if it[1] is not None}, set(self.rows.items()), what)
        same({it.key for it in events if it.op == TOMBSTONE}, {it.key for it in events if it.op == "d"}, f"the tombstones of {what}")
        # A snapshot stands for the changes before it.
        snapshot = max((it.version for it in events if it.op == "r"), default=0)
        wanted = {it for it in self.acknowledged if it[1] > snapshot}
        same({(key, version) for key, _, version in changes} & wanted, wanted, f"the history in {what}")


class Pipelines:
    """A broker, two workers, and all connectors."""

    def __init__(self, at_end: ExitStack, is_exactly_once: bool) -> None:
        self.is_exactly_once = is_exactly_once
        run = "once" if is_exactly_once else "plain"
        folder = at_end.enter_context(temporary_folder())
        self.broker = at_end.enter_context(Platform(folder, QUICK_GROUPS)).serving()
        self.tables = [Table(kind(servers()[kind.SERVER], run), self.broker) for kind in SOURCES if kind.SERVER in SYSTEMS]
        # A sink does the same in both cases, so the short form spares the costly ones in the first.
        kinds = SINKS if SEED or is_exactly_once else [PostgresCopy, PostgresJournal]
        self.sinks = [kind(servers()[kind.SERVER], folder) for kind in kinds if kind.SERVER in SYSTEMS]
        for table in self.tables:
            at_end.callback(table.topic.records.consumer.close)
        settings = {**QUICK_WORKER, "exactly.once.source.support": "enabled" if is_exactly_once else "disabled"}
        self.workers = [at_end.enter_context(Worker(self.broker, run, settings, name=f"worker {number}")) for number in range(2)]
        self.watch = Watch(self.workers, self.broker, failed_s=FAILED_S)
        self.run = run

    def add_source(self, source: Source) -> None:
        support = "required" if self.is_exactly_once else "requested"
        self.workers[0].put(source.name, {**source.config(partitions=2), "errors.retry.delay.max.ms": 1000, "exactly.once.support": support})

    def add_sinks(self) -> None:
        shared = {"topics": ",".join(it.source.topic for it in self.tables), "tasks.max": 2, "errors.retry.delay.max.ms": 1000}
        for sink in self.sinks:
            self.workers[1].put(f"{sink.name}_{self.run}", {**sink.settings(), **shared})

    def cut_snapshot(self, source: Source) -> None:
        """Kills both workers as soon as the snapshot has written a record."""
        probe = consumer(self.broker.at)
        eventually(lambda: equal(source.topic in probe.list_topics(timeout=LONG_PATIENCE_S).topics, True, f"whether {source.topic} exists"),
                   LONG_PATIENCE_S, pause_s=0.02)
        probe.close()
        time.sleep(random.Random(f"{SEED} {source.name}").uniform(0.1, 0.6))
        self.kill(self.workers)

    def kill(self, victims: list[Server | Program]) -> None:
        say(f"killing {', '.join(it.name for it in victims)}")
        for victim in victims:
            victim.kill()
        start_all(victims)

    def while_rows_change(self, action, *arguments) -> None:
        """Acts in the middle of a burst."""
        halves = [threading.Semaphore(0) for _ in self.tables]
        with ThreadPoolExecutor(len(self.tables)) as pool:
            bursts = [pool.submit(table.burst, half) for table, half in zip(self.tables, halves)]
            for half in halves:
                half.acquire()
            action(*arguments)
            for burst in bursts:
                burst.result()

    def settle(self) -> None:
        """Writes once more, so that each task must have recovered, and waits until all is equal."""
        for table in self.tables:
            table.rows = eventually(table.reload, LONG_PATIENCE_S)
            table.transaction(30)
            table.rows = eventually(table.reload, LONG_PATIENCE_S)
        for table in self.tables:
            self.wait(table.check, self.is_exactly_once)
        for sink, table in itertools.product(self.sinks, self.tables):
            self.wait(self.check_copy if isinstance(sink, Copy) else self.check_journal, sink, table)
        say("all is equal")

    def check_copy(self, sink: Copy, table: Table) -> None:
        same(set(sink.rows(table.source).items()), set(table.rows.items()), f"{sink.name} of {table.source.name}")

    def check_journal(self, sink: Journal, table: Table) -> None:
        records, what = sink.records(table.source), f"{sink.name} of {table.source.name}"
        once([record[:2] for record in records], what)
        assert records, f"{what} is empty"
        same(set(records), {it[:len(records[0])] for it in table.topic.read() if it.op != TOMBSTONE}, what)

    def wait(self, check, *arguments) -> None:
        try:
            self.watch.wait_until(lambda: check(*arguments))
        except (AssertionError, Broken, RuntimeError) as error:
            say(f"{error}\nthe statuses: {self.workers[0].call('GET /connectors?expand=status')}")
            raise

    def blows(self) -> list[list[list[Server | Program]]]:
        """The lists of victims between two checks."""
        if SEED:
            chance, victims = random.Random(f"{SEED} {self.run}"), [*self.workers * 3, *[self.broker] * 3, *servers().values()]
            return [[list(dict.fromkeys(chance.sample(victims, chance.randint(1, 3)))) for _ in range(chance.randint(1, 2))]
                    for _ in range(RANDOM_BLOWS)]
        used = {it.SERVER for it in [*self.sinks, *(table.source for table in self.tables)]}
        killed = [it for it in servers().values() if it.name in used]
        return [[[self.workers[0]]], [[self.workers[1]]], [killed], [[self.broker]]]


def play(is_exactly_once: bool) -> None:
    with ExitStack() as at_end:
        pipelines = Pipelines(at_end, is_exactly_once)
        if SEED:
            for table in pipelines.tables:
                pipelines.while_rows_change(lambda it: (pipelines.add_source(it), pipelines.cut_snapshot(it)), table.source)
        else:
            pipelines.while_rows_change(lambda: [pipelines.add_source(table.source) for table in pipelines.tables])
        pipelines.add_sinks()
        pipelines.settle()
        for blow in pipelines.blows():
            for victims in blow:
                pipelines.while_rows_change(pipelines.kill, victims)
            pipelines.settle()
            for table in pipelines.tables:
                # A change is committed together with its offset, so the snapshot is over for good.
                if is_exactly_once and table.topic.events[-1].op != "r":
                    table.snapshot_rows = sum(it.op == "r" for it in table.topic.events)
        for table in pipelines.tables:
            changes = [it[2:] for it in table.topic.events if it.op != "r"]
            print(f"{table.source.name}: {len(set(changes))} changes, and {len(changes) - len(set(changes))} repeats")


@case
def copies_are_equal_with_sources_at_least_once() -> None:
    play(is_exactly_once=False)


@case
def no_change_comes_twice_with_sources_exactly_once() -> None:
    play(is_exactly_once=True)


if __name__ == "__main__":
    main()
