"""Draws schemas, changes that the registry accepts, and values. PyIceberg must read each value from the topic's table, in Iceberg's
own type wherever there is one, and no record may be a dead letter.

HEADWATER_PLATFORM names the program. SEEDS=FROM-TO runs other seeds. CATALOG=rest uses Apache Iceberg's catalog.
"""
import json
import os
from functools import cache
from random import Random
from typing import Any

from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic
from pyarrow.parquet import ParquetFile
from pyiceberg.catalog.rest import RestCatalog
from pyiceberg.exceptions import NoSuchNamespaceError, NoSuchTableError
from pyiceberg.table import Table

from consumers import Records
from harness import AT_END, LONG_PATIENCE_S, case, equal, eventually, main, say
from lake.readers import Lake, PyIceberg, Row
from processes import QUICK_GROUPS, Platform, Registry, Worker, send, temporary_folder
from values.avro import Avro
from values.json_formats import JsonSchema, PlainJson
from values.oracle import Untyped, differences
from values.protobuf import Protobuf
from values.shapes import Format, Shape

FIRST_SEED, LAST_SEED = map(int, os.environ.get("SEEDS", "1-8").split("-"))
# The changes that a topic tries, the records of each version, and the topics that run at once.
CHANGES, RECORDS, TOPICS = 16, 3, 10
# Nearly each record of plain JSON changes the table, and so has its own file to read.
PLAIN_CHANGES = 5

Record = tuple[bytes, dict[str, Any]]


def read(table: Table) -> dict[int, Row]:
    """The rows by offset. PyIceberg 0.12 turns a null list or map of structs into an empty one, so Arrow's reading of the file decides that."""
    def with_nulls(found: Any, stored: Any) -> Any:
        if isinstance(found, dict):
            return {key: with_nulls(it, (stored or {}).get(key)) for key, it in found.items()}
        if isinstance(found, list | tuple):
            return None if stored is None and not found else [with_nulls(*it) for it in zip(found, stored, strict=True)]
        return found

    files = {}
    for task in table.scan().plan_files():
        with table.io.new_input(task.file.file_path).open() as file:
            files |= {row["_kafka"]["offset"]: row for row in ParquetFile(file).read(use_threads=False).to_pylist()}
    rows = {row["_kafka"]["offset"]: row for row in table.scan().to_arrow().to_pylist()}
    return {offset: with_nulls(row, files[offset]) for offset, row in rows.items()}


class Tables:
    def __init__(self) -> None:
        folder = AT_END.enter_context(temporary_folder())
        self.broker = AT_END.enter_context(Platform(folder, QUICK_GROUPS)).serving()
        self.registry = AT_END.enter_context(Registry(self.broker.at))
        lake = Lake(AT_END) if os.environ.get("CATALOG") == "rest" else None
        settings = {"schema.registry.url": self.registry.url, "iceberg.refresh.interval.ms": 500,
                    **(lake.settings() if lake else {"iceberg.warehouse": folder / "warehouse"})}
        self.worker = AT_END.enter_context(Worker(self.broker, "values", settings))
        self.worker.call("GET /connectors")
        self.catalog = PyIceberg(lake).catalogue if lake else RestCatalog("lake", uri=f"http://127.0.0.1:{self.worker.port}/iceberg", auth={"type": "noop"})
        client = {"bootstrap.servers": self.broker.at, "log_level": 0}
        self.admin, self.producer = AdminClient(client), Producer({**client, "enable.idempotence": True})

    def register(self, topic: str, spelling: Format, shape: Shape) -> bytes | None:
        """Gives the prefix of the schema's records, unless the schema is invalid or incompatible."""
        def attempt() -> bytes | None:
            try:
                return b"\0" + send(self.registry.port, f"POST /subjects/{topic}-value/versions", body)["id"].to_bytes(4)
            except AssertionError as error:
                if "versions: 409 " in str(error) or "versions: 422 " in str(error):
                    return None
                raise

        body = {"schemaType": spelling.TYPE, "schema": spelling.schema(shape)}
        return eventually(attempt, LONG_PATIENCE_S) if spelling.TYPE else b""

    def draw(self, topic: str, spelling: Format) -> list[Record]:
        """Records of each version in turn, and then of older versions again."""
        level = spelling.random.choice(["BACKWARD", "BACKWARD", "FORWARD", "NONE"])
        eventually(lambda: send(self.registry.port, f"PUT /config/{topic}-value", {"compatibility": level}), LONG_PATIENCE_S)
        versions: list[tuple[bytes, Shape]] = []
        for _ in range(CHANGES if spelling.TYPE else PLAIN_CHANGES):
            shape = spelling.change(versions[-1][1]) if versions else spelling.draw()
            if (prefix := self.register(topic, spelling, shape)) is not None:
                versions.append((prefix, shape))
        assert versions, f"the registry accepts no schema of {topic}"
        say(f"{topic} has {len(versions)} versions under {level}")
        order = [it for it in versions for _ in range(RECORDS)] + spelling.random.choices(versions, k=RECORDS)
        return [(prefix + data, wanted) for prefix, shape in order for data, wanted in [spelling.record(shape)]]

    def check(self, mode: str, topics: dict[str, list[Record]]) -> list[str]:
        """Writes the topics, and gives the first fault of each table."""
        config = {"headwater.iceberg.mode": mode, "headwater.iceberg.target.lag.ms": "1000"}
        for created in self.admin.create_topics([NewTopic(it, 1, config=config) for it in topics], request_timeout=LONG_PATIENCE_S).values():
            created.result()
        for topic, records in topics.items():
            for data, _ in records:
                self.producer.produce(topic, data)
        equal(self.producer.flush(LONG_PATIENCE_S), 0, "unsent records")
        faults = [f"{topic}: {fault}" for topic, records in topics.items() if (fault := self.fault(topic, records))]
        for fault in faults:
            say(fault)
        for deleted in self.admin.delete_topics(list(topics), request_timeout=LONG_PATIENCE_S).values():
            deleted.result()
        return faults

    def fault(self, topic: str, records: list[Record]) -> str | None:
        def attempt() -> str | None:
            self.worker.must_live()
            if letters.topic in self.admin.list_topics(timeout=LONG_PATIENCE_S).topics and letters.read():
                return f"a dead letter: {dict(letters.messages[0].headers())['__connect.errors.exception.message']}"
            try:
                table = self.catalog.load_table(f"headwater.{topic}")
            except (NoSuchTableError, NoSuchNamespaceError) as error:
                raise AssertionError(f"{topic} has no table") from error
            snapshot = table.current_snapshot()
            equal(snapshot and int(snapshot.summary["total-records"]), len(records), f"the rows of {topic}")
            rows = read(table)
            for offset, (_, wanted) in enumerate(records):
                if found := differences(wanted, {**rows[offset], "_kafka": None}, table.schema().as_struct()):
                    return f"offset {offset}: {found[0]}"
            return None

        letters = Records(self.broker.at, f"{topic}.iceberg-dlq")
        try:
            return eventually(attempt, LONG_PATIENCE_S)
        finally:
            letters.consumer.close()


@cache
def tables() -> Tables:
    return Tables()


def run_seeds(kind: type[Format]) -> None:
    names, faults = [f"{kind.__name__.lower()}_{seed}" for seed in range(FIRST_SEED, LAST_SEED + 1)], []
    for first in range(0, len(names), TOPICS):
        topics = {it: tables().draw(it, kind(Random(it))) for it in names[first:first + TOPICS]}
        faults += tables().check("value_schema_id_prefix" if kind.TYPE else "value_json", topics)
    assert not faults, f"{len(faults)} of {len(names)} seeds fail, such as {faults[0]}"


@case
def avro_keeps_its_values() -> None:
    run_seeds(Avro)


@case
def protobuf_keeps_its_values() -> None:
    run_seeds(Protobuf)


@case
def json_schema_keeps_its_values() -> None:
    run_seeds(JsonSchema)


@case
def plain_json_keeps_its_values() -> None:
    run_seeds(PlainJson)


@case
def ids_as_keys_leave_room_for_other_fields() -> None:
    records = []
    for number in range(3):
        scores, more = {f"user{number}_{it}": it for it in range(1000)}, {f"field{number}": number}
        records.append((json.dumps({"scores": scores, **more}).encode(), {"scores": {key: Untyped(it) for key, it in scores.items()}, **more}))
    equal(tables().check("value_json", {"ids": records}), [])


if __name__ == "__main__":
    main()
