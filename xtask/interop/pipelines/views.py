"""Runs the query trees of one seed as views, and compares them with the database's views of the same text."""
import json
import os
import random
import re
import sys
import time
import traceback
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field
from decimal import Decimal
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, TopicPartition

from consumers import consumer
from harness import LONG_PATIENCE_S, eventually, say
from pipelines.check import STILL_S, complaints_of
from pipelines.compare import from_json, plain
from pipelines.databases import ENGINES, REFUSALS, Database, Row
from pipelines.pipeline import AVRO, DEBEZIUM_SINK, PLAIN_KEY, UNWRAP, UPSERT
from pipelines.process import DefaultPlatform, Status
from pipelines.tree_tables import SmallShop
from pipelines.trees import Query, Trees, listed

DECLARATIONS = os.environ.get("DECLARATIONS", "connector,struct,connector,plain,connector,registry,struct").split(",")
TREES_COUNT = 3
# A larger result costs time, and finds no more.
ROWS_MAX = 60
REFUSALS_MAX = 3
PAUSE_S, PAUSE_MAX_S = 0.5, 5
# CREATE TABLE keeps ksqlDB's rules for a query that ksqlDB has too. It has none of these words.
BEYOND_KSQLDB = re.compile(r"\(SELECT |^WITH | UNION | INTERSECT | EXCEPT |^SELECT DISTINCT | LIMIT ")
MYSQL_SESSION = ["SET NAMES utf8mb4 COLLATE utf8mb4_bin", "SET sql_mode = CONCAT(@@sql_mode, ',PIPES_AS_CONCAT'), div_precision_increment = 20"]
Answer = Counter[tuple[Any, ...]]


def engine_of(seed: int) -> str:
    return {4: "mysql", 9: "mariadb"}.get(seed % 10, "postgres")


@dataclass
class View:
    name: str
    query: Query
    # MATERIALIZED VIEW or TABLE.
    form: str
    options: list[str]
    is_early: bool
    # The view that it may read.
    parent: "View | None" = None
    is_running: bool = False
    failure: list[str] = field(default_factory=list)

    def statement(self) -> str:
        options = f" WITH ({', '.join(self.options)})" if self.options else ""
        return f"CREATE {self.form} {self.name}{options} AS {self.query.text};"


class Views:
    """One thread at a time takes the steps of a seed, so its draws do not depend on timing."""

    def __init__(self, seed: int, platform: DefaultPlatform, ports: dict[str, int]) -> None:
        self.seed, self.name, self.platform, self.engine = seed, f"q{seed}", platform, engine_of(seed)
        chance = self.chance = random.Random(f"trees {seed}")
        self.declaration = DECLARATIONS[seed % len(DECLARATIONS)]
        self.is_avro = self.declaration == "registry" or chance.random() < 0.5
        self.tables = SmallShop(chance, self.engine == "postgres", self.name, self.declaration)
        self.partitions = {it.name: chance.choice([1, 2, 2, 3]) for it in self.tables.changing}
        self.starts_empty = chance.random() < 0.3
        self.shop: Database = ENGINES[self.engine](ports[self.engine], f"{self.name}_shop")
        self.copy: Database = ENGINES["postgres"](ports["postgres"], f"{self.name}_copy")
        # MySQL answers a few trees in a thousand wrongly. So PostgreSQL gets the same rows, and decides if the two disagree.
        self.judges = [self.shop] if self.tables.is_postgres else [self.shop, self.copy]
        self.views: list[View] = []
        self.history: list[str] = []
        self.failure: list[str] = []
        self.marks_count = 0

    def describe(self) -> str:
        return (f"trees {self.seed}: {self.engine}, {'Avro' if self.is_avro else 'JSON'}, declaration {self.declaration}, "
                f"partitions {list(self.partitions.values())}, {len(self.views)} views")

    def take(self, step: Callable[["Views"], None]) -> None:
        """A wrong or refused view fails alone. Any other error ends the seed."""
        try:
            if not self.failure:
                step(self)
        except Exception as error:  # noqa: BLE001
            traceback.print_exc(file=sys.stderr)
            self.failure = [f"{type(error).__name__}: {error}"]

    def running(self) -> list[View]:
        return [it for it in self.views if it.is_running and not it.failure and not self.failure]

    # The steps.

    def begin(self) -> None:
        for database in self.judges:
            is_postgres = database is self.judges[-1]
            database.change([*([] if is_postgres else MYSQL_SESSION), *self.tables.definitions(is_postgres)], None)
        self.history += self.tables.definitions(self.tables.is_postgres)
        rows = self.tables.fill()
        self.change(rows)
        self.draw()
        if self.starts_empty:
            # Only the connector can declare a table whose topic has no record.
            where = "" if self.declaration == "connector" else " WHERE id <> (SELECT id FROM (SELECT MIN(id) AS id FROM {}) m)"
            self.change([f"DELETE FROM {it.name}{where.format(it.name)}" for it in self.tables.changing])
        self.start_source()
        self.declare()
        self.start_views(are_early=True)
        self.change([*(rows if self.starts_empty else []), *self.tables.changes(6)])

    def go_on(self) -> None:
        self.change(self.tables.changes(6))
        self.start_views(are_early=False)
        self.reset()

    def few_changes(self) -> None:
        self.change(self.tables.changes(2))

    def end(self) -> None:
        self.reset()
        self.change([*self.tables.changes(4), *self.tables.recovery()])

    def drop(self) -> None:
        """The last view has no readers."""
        views = self.running()
        if self.chance.random() < 0.3 and views and views[-1].form != "TABLE" and not any(it.parent is views[-1] for it in self.views):
            view = views[-1]
            self.platform.call(self.platform.connect, f"DELETE /connectors/{view.name}")
            if complaints := self.sql(f"DROP MATERIALIZED VIEW {view.name};"):
                self.fail(view, complaints)
                return

            def check() -> None:
                assert view.name.upper() not in self.platform.admin.list_topics(timeout=LONG_PATIENCE_S).topics, f"DROP has left the topic of {view.name}"

            eventually(check, LONG_PATIENCE_S)

    # Their parts.

    def draw(self) -> None:
        """The database's answers choose among the trees, because an empty result proves little."""
        chance, relations = self.chance, self.tables.relations()
        trees = Trees(chance, relations, self.tables.is_postgres, self.tables.has_padding)

        def add(query: Query, form: str, parent: View | None = None) -> None:
            options = [*([] if self.is_avro else ["format='avro'"]), *([f"partitions={chance.randint(1, 3)}"] if chance.random() < 0.15 else [])]
            is_early = (not parent or parent.is_early) and chance.random() < 0.65
            self.views.append(View(f"{self.name}_v{len(self.views)}", query, form, options, is_early, parent))
            for database in self.judges:
                database.rows(f"CREATE VIEW {self.views[-1].name} AS {query.text}")

        refusals_count = 0
        while len(self.views) < TREES_COUNT:
            parent = chance.choice(self.views) if self.views and chance.random() < 0.3 else None
            query = trees.draw([Query(parent.name, parent.query.columns)] if parent else [])
            try:
                answers = [self.answer(query, it.rows(query.text)) for it in self.judges]
            except REFUSALS as error:
                say(f"trees {self.seed}: the database refuses a tree: {error}")
                refusals_count += 1
                assert refusals_count <= REFUSALS_MAX, f"the database refuses {query.text}: {error}"
                continue
            rows_count = answers[0].total()
            if answers[0] == answers[-1] and rows_count <= ROWS_MAX and chance.random() < {0: 0.1, 1: 0.4}.get(rows_count, 1):
                add(query, "TABLE" if BEYOND_KSQLDB.search(query.text) and chance.random() < 0.2 else "MATERIALIZED VIEW", parent)
        if chance.random() < 0.4:
            is_flat = chance.random() < 0.5
            add(trees.sums(relations[-1], is_flat), "TABLE" if is_flat else "MATERIALIZED VIEW")

    def change(self, statements: list[str]) -> None:
        end = self.chance.choice([None, "COMMIT"])
        self.history.append("; ".join(["BEGIN", *statements, end] if end else statements))
        for database in self.judges:
            database.change(statements, end)

    def sql(self, statement: str) -> list[str]:
        self.history.append(f"SQL: {statement}")
        return self.platform.sql.complaints(statement)

    def put(self, name: str, config: dict[str, object]) -> None:
        self.history.append(f"connector {name}: {config}")
        self.platform.call(self.platform.connect, f"PUT /connectors/{name}/config", {key: str(value) for key, value in config.items()})

    def start_source(self) -> None:
        # A table from the connector also reads whole change events.
        transforms = {"plain": UNWRAP | PLAIN_KEY, "connector": self.chance.choice([UNWRAP, {}])}.get(self.declaration, UNWRAP)
        config = self.shop.source(self.name) | transforms | (AVRO if self.is_avro else {})
        config |= {"topic.creation.default.partitions": 1, "topic.creation.default.replication.factor": 1, "topic.creation.groups": ",".join(self.partitions)}
        for table, count in self.partitions.items():
            config |= {f"topic.creation.{table}.include": f".*{table}", f"topic.creation.{table}.partitions": count}
        self.put(self.name, config | ({"char.handling.mode": self.tables.char_mode} if self.tables.is_postgres else {}))
        # A snapshot may send the first mark before other tables.
        self.await_source()
        self.await_source()

    def await_source(self) -> None:
        self.marks_count += 1
        mark, topic, reader = f"mark {self.marks_count}.", self.shop.topic(self.name, f"{self.name}_marks"), consumer(self.platform.at)
        self.shop.rows(f"INSERT INTO {self.name}_marks VALUES ({self.marks_count}, '{mark}')")

        def check() -> None:
            if not reader.assignment() and topic in self.platform.call(self.platform.connect, f"GET /connectors/{self.name}/topics")[self.name]["topics"]:
                reader.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])
            while reader.assignment() and (message := reader.poll(1)):
                if not message.error() and mark.encode() in message.value():
                    return
            for task in self.platform.call(self.platform.connect, f"GET /connectors/{self.name}/status")["tasks"]:
                if task["state"] == "FAILED":
                    raise RuntimeError(f"the source has failed: {task['trace']}")
            raise AssertionError(f"{topic} lacks {mark}")

        try:
            eventually(check, LONG_PATIENCE_S)
        finally:
            reader.close()

    def declare(self) -> None:
        if self.declaration == "connector":
            statements = [f"CREATE TABLES {self.chance.choice(['', 'IF NOT EXISTS '])}FROM CONNECTOR `{self.name}`;"]
        else:
            statements = [f"CREATE TABLE {it.name}{self.tables.layout(it)} WITH (kafka_topic='{self.shop.topic(self.name, it.name)}', "
                          f"format='{'avro' if self.is_avro else 'json'}');" for it in self.tables.changing]
        if complaints := self.sql(" ".join(statements)):
            self.failure = [*statements, *complaints]

    def start_views(self, are_early: bool) -> None:
        for view in self.views:
            if view.is_early != are_early or (view.parent and (view.parent.failure or not view.parent.is_running)):
                continue
            if complaints := self.sql(view.statement()):
                view.failure = [view.statement(), *complaints]
                continue
            view.is_running = True
            fields = self.platform.sql.run(f"DESCRIBE {view.name};")[0]["sourceDescription"]["fields"]
            self.put(view.name, self.copy.sink() | DEBEZIUM_SINK | AVRO | UPSERT | {"topics": view.name.upper(), "table.name.format": f"{view.name}_copy",
                     "primary.key.fields": ",".join(it["name"] for it in fields if it.get("type") == "KEY")})

    def reset(self) -> None:
        view = self.chance.choice(self.views)
        if self.chance.random() < 0.2 and view in self.running():
            queries = self.platform.sql.run(f"DESCRIBE {view.name};")[0]["sourceDescription"]["writeQueries"]
            if complaints := self.sql(f"RESET QUERY {queries[0]['id']};"):
                self.fail(view, complaints)

    # The comparison.

    def answer(self, query: Query, rows: list[Row]) -> Answer:
        def comparable(value: Any, kind: str) -> Any:
            if value is not None and kind in ("double", "mean", "reading"):
                return f"{float(value) + 0.0:.12g}"
            return value.rstrip(" ") if isinstance(value, str) and self.tables.has_padding else plain(value)

        return Counter(tuple(comparable(row.get(it.text), it.kind) for it in query.columns) for row in rows)

    def wanted(self, view: View) -> Answer:
        answers = [self.answer(view.query, it.rows(view.query.text)) for it in self.judges]
        if answers[0] != answers[-1]:
            say(f"{self.engine} disagrees with PostgreSQL about {view.name}")
        return answers[-1]

    def copied(self, view: View) -> Answer:
        return self.answer(view.query, self.copy.table(f"{view.name}_copy"))

    def faults(self, view: View, wanted: Answer) -> list[str]:
        """The copy comes first, because it costs the platform nothing."""
        if (copied := self.copied(view)) != wanted:
            return differences("the copy", copied, wanted)
        return self.faults_of_pull(view, wanted)

    def faults_of_pull(self, view: View, wanted: Answer) -> list[str]:
        try:
            rows = self.platform.sql.table(view.name, listed(view.query.columns))
        except AssertionError as error:
            return [str(error)]
        return differences("the pull query", self.answer(view.query, [{name: from_json(it) for name, it in row.items()} for row in rows]), wanted)

    def judge(self, status: Status) -> None:
        """No tree overflows, and no change is undeliverable. So each warning is a failure."""
        for view in self.running():
            query = status.queries.get(view.name, {})
            lines = [*query.get("warnings", []), *complaints_of(status.connectors.get(view.name))]
            lines += [f"the query has failed: {it['errorMessage']}" for it in query.get("queryErrors", [])]
            if lines := lines + [f"the query has {it} rows" for it in ("skipped", "late", "missed") if (query.get("progress") or {}).get(it)]:
                self.fail(view, lines)
        self.failure = self.failure or complaints_of(status.connectors.get(self.name))

    def judge_log(self, log: list[Row]) -> None:
        for view in self.running():
            if entries := [json.dumps(it["message"], default=str) for it in log if f"_{view.name.upper()}_" in it["logger"]]:
                self.fail(view, entries[:1])

    def fail(self, view: View, lines: list[str]) -> None:
        """Notes the rows of the tables and the view that it reads."""
        view.failure = [view.statement()]
        parent = [view.parent.name] if view.parent else []
        for name in [*(it.name for it in self.tables.changing), *parent]:
            if name in view.query.text and (rows := self.shop.rows(f"SELECT * FROM {name}")):
                view.failure += [f"{name} ({', '.join(rows[0])}):", *(f"  {shown(tuple(row.values()))}" for row in rows)]
        view.failure += lines


def shown(row: tuple[Any, ...]) -> str:
    return "(" + ", ".join("NULL" if it is None else repr(it) if isinstance(it, str) else f"{it:f}" if isinstance(it, Decimal) else str(it) for it in row) + ")"


def differences(reader: str, found: Answer, wanted: Answer) -> list[str]:
    def rows(answer: Answer) -> str:
        return " ".join(sorted(map(shown, answer.elements()))) or "no rows"

    if found == wanted:
        return []
    return [f"the database has {rows(wanted)}", f"{reader} has {rows(found)}", f"{reader} lacks {rows(wanted - found)}, and adds {rows(found - wanted)}"]


def check(seeds: list[Views], platform: DefaultPlatform) -> None:
    """The sources have sent all changes. Equality is final if it lies between two statuses with the same counts and no lag."""
    views = {view.name: (seed, view, seed.wanted(view)) for seed in seeds for view in seed.running()}
    began = moved = time.monotonic()
    pending, earlier = list(views), None

    def counts(name: str) -> list[Any]:
        query, tasks = status.queries.get(name, {}), status.connectors.get(name, {}).get("tasks", [])
        progress, details = query.get("progress") or {}, [it.get("details", {}) for it in tasks]
        is_idle = query.get("state") == "RUNNING" and progress.get("lag") == 0 and tasks and not any(it.get("lag") for it in details)
        return [bool(is_idle), query.get("state"), progress.get("rowsIn"), progress.get("rowsOut"), progress.get("lag"), [it.get("records") for it in details]]

    def look() -> dict[str, list[str]]:
        return {name: views[name][0].faults(*views[name][1:]) for name in pending}

    while pending:
        # A status costs more than the rows do, so it waits until the copies look right or have stopped changing.
        copies = None
        while copies != (copies := [views[it][0].copied(views[it][1]) for it in pending]):
            if copies == [views[it][2] for it in pending]:
                break
            time.sleep(min(2 * PAUSE_S + (time.monotonic() - began) / 10, PAUSE_MAX_S))
        status = platform.status(time.monotonic())
        before = {name: counts(name) for name in pending}
        for seed in seeds:
            seed.judge(status)
        pending = [it for it in pending if views[it][1] in views[it][0].running()]
        faults = look()
        right = [it for it in pending if before[it][0] and not faults[it]]
        if right:
            time.sleep(PAUSE_S)
            status = platform.status(time.monotonic())
        settled = {it for it in right if counts(it) == before[it]}
        # A view is not final before the view that it reads.
        for name in list(pending):
            if name in settled and not ((parent := views[name][1].parent) and parent.name in pending):
                pending.remove(name)
        if (before, faults) != earlier:
            earlier, moved = (before, faults), time.monotonic()
        if time.monotonic() > min(moved + STILL_S, began + LONG_PATIENCE_S):
            for name in pending:
                seed, view, wanted = views[name]
                if name not in settled:
                    lines = seed.faults_of_pull(view, wanted) or faults[name]
                    seed.fail(view, lines if before[name][0] and lines else [*lines, f"it has not caught up: {before[name][1:]}"])
            break
    say(f"compared {len(views)} views in {time.monotonic() - began:.0f} s; the platform has used {platform.cpu_s():.0f} s of processor time")
