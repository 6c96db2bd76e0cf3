"""Carries out the steps of one seed."""
import itertools
import re
import sys
import traceback

from confluent_kafka import OFFSET_BEGINNING, TopicPartition

from consumers import consumer
from harness import LONG_PATIENCE_S, eventually
from pipelines.check import Checker, Target
from pipelines.databases import ENGINES
from pipelines.plan import Change, Check, Plan, StartCopies, StartReport, StartSources, Step
from pipelines.process import DefaultPlatform
from pipelines.reports import Report
from pipelines.semantics import KEY_OF_TOTALS

AVRO = dict.fromkeys(["key.converter", "value.converter"], "io.confluent.connect.avro.AvroConverter")
# Without a schema, SQL could not tell a decimal's scale or a time's unit.
PLAIN_JSON = {f"{part}.converter{name}": value for part in ("key", "value") for name, value in
              {"": "org.apache.kafka.connect.json.JsonConverter", ".schemas.enable": "false", ".decimal.format": "NUMERIC"}.items()}
PLAIN_JSON["time.precision.mode"] = "connect"
UNWRAP = {"transforms": "row", "transforms.row.type": "io.debezium.transforms.ExtractNewRecordState"}
PLAIN_KEY = {"transforms": "row,key", "transforms.key.type": "org.apache.kafka.connect.transforms.ExtractField$Key", "transforms.key.field": "id",
             # MySQL's source also writes DDL, to a topic without a dot.
             "transforms.key.predicate": "table", "predicates": "table", "predicates.table.pattern": r".*\..*",
             "predicates.table.type": "org.apache.kafka.connect.transforms.predicates.TopicNameMatches"}
UPSERT = {"insert.mode": "upsert", "primary.key.mode": "record_key", "delete.enabled": "true"}
DEBEZIUM_SINK = {"connector.class": "io.debezium.connector.jdbc.JdbcSinkConnector", "schema.evolution": "basic"}
CONFLUENT_SINK = {"connector.class": "io.confluent.connect.jdbc.JdbcSinkConnector", "auto.create": "true", "auto.evolve": "true"}


class Pipeline:
    """The sources `rows` and `events` have the topic prefixes of the same names. They may be one."""

    def __init__(self, plan: Plan, platform: DefaultPlatform, ports: dict[str, int]) -> None:
        self.plan, self.platform = plan, platform
        self.shop = ENGINES[plan.engine](ports[plan.engine], f"{plan.name}_shop")
        self.copy = ENGINES[plan.sink_engine](ports[plan.sink_engine], f"{plan.name}_copy")
        self.rows = f"{plan.name}_rows"
        self.events = f"{plan.name}_events" if plan.copies_events else self.rows
        self.checker = Checker(plan, platform, self.shop, self.copy)
        self.marks, self.is_streaming = itertools.count(1), False
        self.history: list[str] = []
        self.has_stopped = False

    def play(self, steps: list[Step]) -> None:
        """A wrong or refused report fails alone. Any other error ends the seed."""
        try:
            for step in [] if self.has_stopped else steps:
                self.take(step)
        except Exception as error:  # noqa: BLE001
            traceback.print_exc(file=sys.stderr)
            self.has_stopped = True
            self.checker.fail("the seed", [f"{type(error).__name__}: {error}"])

    def take(self, step: Step) -> None:
        match step:
            case Change(title, statements, end, loss):
                if loss:
                    self.checker.expect(loss)
                self.history.append(f"{title}: {'; '.join(['BEGIN', *statements, end] if end else statements)}")
                self.shop.change(statements, end)
            case StartSources():
                self.start_sources()
            case StartCopies():
                self.start_copies()
            case StartReport(report, has_confluent_sink):
                self.start_report(report, CONFLUENT_SINK if has_confluent_sink else DEBEZIUM_SINK)
            case Check():
                self.history.append("check")
                self.await_sources()
                self.checker.check()

    def has_open_transaction(self) -> bool:
        """Whether the stream's topic has records that a kill would abort."""
        topics = [it.name.upper() for it in self.checker.targets if it.report and it.report.is_stream]
        return any(self.platform.has_open_transaction(it, self.plan.partitions) for it in topics)

    def put(self, name: str, config: dict[str, object]) -> None:
        config = {key: str(value) for key, value in config.items()}
        self.history.append(f"connector {name}: {config}")
        self.platform.call(self.platform.connect, f"PUT /connectors/{name}/config", config)

    def start_sources(self) -> None:
        plan = self.plan
        partitions = {"topic.creation.default.partitions": plan.partitions, "topic.creation.default.replication.factor": 1}
        form = AVRO if plan.is_avro else {} if plan.has_schemas else PLAIN_JSON
        configs = {self.events: AVRO if plan.is_avro else {}, self.rows: form | UNWRAP | ({} if plan.has_struct_keys else PLAIN_KEY)}
        for name, config in configs.items():
            self.put(name, self.shop.source(name) | partitions | config)
            self.checker.sources.append(name)

    def start_copies(self) -> None:
        """The orders get a sink of their own, because a change of their key may stop it."""
        self.await_sources()
        for name, tables in {"orders": ["orders"], "others": ["customers", "products", "visits"]}.items():
            sink, topics = f"{self.plan.name}_{name}", {it: self.shop.topic(self.events, it) for it in tables}
            self.put(sink, self.copy.sink() | DEBEZIUM_SINK | UPSERT | (AVRO if self.plan.is_avro else {}) | {"topics": ",".join(topics.values())})
            self.checker.targets += [Target(topic.replace(".", "_"), sink, f"SELECT * FROM {table}", ["id"], {(table, None)})
                                     for table, topic in topics.items()]

    def start_report(self, report: Report, sink: dict[str, str]) -> None:
        self.await_sources()
        for pattern in report.statements:
            statement = pattern.replace("{topic}", self.shop.topic(self.rows, ""))
            self.history.append(f"SQL: {statement}")
            if complaints := self.platform.sql.complaints(statement):
                self.checker.fail(report.name, [statement, *complaints])
                return
        keys = ",".join(report.keys or [KEY_OF_TOTALS]).upper()
        config = self.copy.sink() | sink | AVRO | {"topics": report.name.upper(), "table.name.format": report.name}
        if report.rounded:
            self.copy.rows(f"CREATE TABLE {report.name} (id bigint PRIMARY KEY, {report.rounded} bigint)")
            config["schema.evolution"] = "none"
        if report.is_windowed:
            self.start_sink_of_windows(report.name, config | {"insert.mode": "upsert"}, keys)
        elif report.has_sink:
            self.put(report.name, config | ({} if report.is_stream else UPSERT | {"primary.key.fields": keys}))
        sink_name = report.name if report.has_sink else None
        self.checker.targets.append(Target(report.name, sink_name, report.query, report.keys, report.reads, report))

    def start_sink_of_windows(self, name: str, config: dict[str, object], keys: str) -> None:
        """Tries the record's key first. If the sink refuses the window in it, this follows the error's advice."""
        def refuses_window() -> bool:
            tasks = self.platform.call(self.platform.connect, f"GET /connectors/{name}/status")["tasks"]
            assert any(it["state"] == "FAILED" or it.get("details", {}).get("records") for it in tasks), f"{name} has read nothing"
            return any("pk.mode=record_value" in it.get("trace", "") for it in tasks)

        self.put(name, config | {"pk.mode": "record_key", "pk.fields": "PAGE"})
        if eventually(refuses_window, LONG_PATIENCE_S):
            self.put(name, config | {"pk.mode": "record_value", "pk.fields": keys, "key.converter": "ByteArrayConverter"})

    def await_sources(self) -> None:
        """Inserts a mark, and waits until each source has sent it. A snapshot may send the first mark before other tables."""
        for _ in range(1 if self.is_streaming else 2):
            number = next(self.marks)
            self.shop.rows(f"INSERT INTO marks VALUES ({number}, 'mark {number}.')")
            for source in self.checker.sources:
                self.await_mark(source, f"mark {number}.".encode())
        self.is_streaming = True

    def await_mark(self, source: str, mark: bytes) -> None:
        reader, topic = consumer(self.platform.at), self.shop.topic(source, "marks")

        def check() -> None:
            if not reader.assignment():
                self.keep_running(source)
                assert topic in self.platform.call(self.platform.connect, f"GET /connectors/{source}/topics")[source]["topics"], f"no {topic}"
                reader.assign([TopicPartition(topic, it, OFFSET_BEGINNING) for it in range(self.plan.partitions)])
            while message := reader.poll(1):
                if not message.error() and mark in message.value():
                    return
            self.keep_running(source)
            raise AssertionError(f"{topic} lacks {mark!r}")

        try:
            eventually(check, LONG_PATIENCE_S)
        finally:
            reader.close()

    def keep_running(self, source: str) -> None:
        """Follows the advice of an expected error, as a user would."""
        call, connect = self.platform.call, self.platform.connect
        for task in call(connect, f"GET /connectors/{source}/status")["tasks"]:
            if task["state"] != "FAILED":
                continue
            subject = re.search(rf"{source}\.\w+\.\w+-(key|value)", task["trace"])
            if not (subject and self.plan.expects_rejection(task["trace"])):
                raise RuntimeError(f"{source} has failed: {task['trace']}")
            self.history.append(f"set the compatibility of {subject[0]} to NONE, and restart {source}")
            call(self.platform.registry, f"PUT /config/{subject[0]}", {"compatibility": "NONE"})
            call(connect, f"POST /connectors/{source}/tasks/{task['id']}/restart")
