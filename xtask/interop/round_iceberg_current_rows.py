"""DuckDB runs the statement for a table's current rows. It must give PostgreSQL's rows, or the last value of each key.

A user's connector writes each table first, because its rows are those of release 0.1.3: they have no generation, kind or
decoded key. HEADWATER_PLATFORM and HEADWATER_CLI name the programs.
"""
import io
import json
import struct
import time
from collections.abc import Callable
from functools import cache
from typing import Any

import fastavro
import psycopg
import pyarrow
from confluent_kafka import OFFSET_END, Message, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewPartitions

from consumers import Records
from harness import AT_END, LONG_PATIENCE_S, case, equal, eventually, main
from lake.current_rows import statement
from lake.feeds import Avro, Bytes, Json
from lake.pipelines import Pipelines, frozen
from lake.readers import Row
from processes import Server, Worker, send

AVRO, JSON = "io.confluent.connect.avro.AvroConverter", "org.apache.kafka.connect.json.JsonConverter"
BYTES = "org.apache.kafka.connect.converters.ByteArrayConverter"
CONVERTERS = {"key_value": BYTES, "value_json": JSON, "value_schema_id_prefix": AVRO}
COMPACTS_SOON = "cleanup.policy=compact", "segment.ms=100", "min.cleanable.dirty.ratio=0"
START_MS = int(time.time() * 1000)


class OneWorker(Pipelines):
    WORKERS = (Worker,)
    FEEDS = (Bytes, Json, Avro)
    TARGET_LAG_MS = 1000


site = cache(lambda: OneWorker(AT_END))


class Topic:
    def __init__(self, name: str, mode: str, table: str = "") -> None:
        self.it, self.name, self.mode, self.table = site(), name, mode, f"headwater.{table or name}"
        self.worker, self.admin = self.it.workers[0], AdminClient({"bootstrap.servers": site().broker.at, "log_level": 0})
        self.create()

    def create(self, *configs: str) -> None:
        self.it.command_line("topic", "create", self.name, "-p", "1", *(f"--config={it}" for it in configs))

    def records(self) -> list[Message]:
        """All records of the first partition."""
        records = Records(self.it.broker.at, self.name)
        end = records.consumer.get_watermark_offsets(TopicPartition(self.name, 0), LONG_PATIENCE_S)[1]
        eventually(lambda: equal(any(it.offset() >= end - 1 for it in records.read()), True, "the last record"), LONG_PATIENCE_S)
        records.consumer.close()
        return records.messages

    def write_as_last_release(self) -> None:
        rules = {"record-layout": "envelope", "auto-create-enabled": "true", "exact-values": "true", "schema-force-optional": "true"}
        self.worker.put(f"old-{self.name}", {
            "connector.class": "org.apache.iceberg.connect.IcebergSinkConnector", "topics": self.name, **self.it.lake.settings(),
            "iceberg.tables": self.table, **{f"iceberg.tables.{key}": value for key, value in rules.items()},
            "iceberg.control.commit.interval-ms": 500, "key.converter": BYTES, "header.converter": BYTES,
            "value.converter": CONVERTERS[self.mode], "value.converter.schemas.enable": "false"})

    def upgrade(self) -> None:
        """The topic's own connector continues behind the records that the table has."""
        self.it.arrived(self.table, len(self.records()))
        self.worker.call(f"DELETE /connectors/old-{self.name}")
        for done in self.admin.delete_records([TopicPartition(self.name, 0, OFFSET_END)]).values():
            done.result()
        self.it.configure(self.name, self.mode)

    def recreate(self) -> None:
        self.it.command_line("topic", "delete", self.name)
        self.create(f"headwater.iceberg.mode={self.mode}", f"headwater.iceberg.target.lag.ms={OneWorker.TARGET_LAG_MS}")

    def set_state(self, connector: str, action: str, state: str) -> None:
        self.worker.call(f"PUT /connectors/{connector}/{action}")
        eventually(lambda: equal({it["state"] for it in self.worker.tasks() if it["of"] == connector}, {state}, connector), LONG_PATIENCE_S)

    def expect(self, wanted: list[Row], shown: Callable[[Row], Row] = lambda it: it) -> None:
        def check() -> None:
            rows = self.it.duckdb.run(statement(self.worker, self.name, f"lake.{self.table}"))
            found, needed = (sorted(repr(frozen(it)) for it in side) for side in (map(shown, rows), wanted))
            assert found == needed, f"{len(found)} rows for {len(needed)}; these differ: {sorted(set(found) ^ set(needed))[:4]}"

        eventually(check, LONG_PATIENCE_S)


class Keyed(Topic):
    """A topic whose values have the number `n`, with the last one of each key."""

    def __init__(self, name: str, mode: str, more: Row | None = None) -> None:
        super().__init__(name, mode)
        self.last: dict[bytes, int | None] = {}
        self.count, self.more = 0, more or {}

    def add_partition(self) -> None:
        for done in self.admin.create_partitions([NewPartitions(self.name, 2)]).values():
            done.result()

    def avro(self, part: str, kinds: dict[str, Any], row: Row, record: str = "") -> bytes:
        schema = {"type": "record", "name": record or part, "fields": [{"name": name, "type": kind} for name, kind in kinds.items()]}
        answer = send(self.it.registry.port, f"POST /subjects/{self.name}-{record or part}/versions", {"schema": json.dumps(schema)})
        fastavro.schemaless_writer(out := io.BytesIO(), schema, row)
        return struct.pack(">bI", 0, answer["id"]) + out.getvalue()

    def value(self, number: int | None) -> bytes:
        if self.mode == "value_schema_id_prefix":
            return self.avro("value", {"n": ["null", "int"]}, {"n": number})
        return json.dumps({} if number is None else {"n": number, **self.more}).encode()

    def write(self, keys: list[bytes], kind: str = "value", **place: int) -> None:
        """The timestamps fall, so that only the offsets give the order."""
        producer = Producer({"bootstrap.servers": self.it.broker.at, "log_level": 0})
        for key in keys:
            self.count += 1
            self.last[key] = self.count if kind == "value" else None
            value = None if kind == "tombstone" else self.value(self.last[key])
            producer.produce(self.name, value, key, **{"partition": 0, "timestamp": START_MS - self.count, **place})
            if value is None:
                del self.last[key]
        equal(producer.flush(LONG_PATIENCE_S), 0, "unsent records")

    def check(self) -> None:
        def shown(row: Row) -> Row:
            return {"key": row["_kafka"]["key"], "n": (json.loads(row["value"]) if self.mode == "key_value" else row).get("n")}

        self.expect([{"key": key, "n": number} for key, number in self.last.items()], shown)


class Orders(Topic):
    """The topic of a table in PostgreSQL."""

    def __init__(self, name: str, mode: str, config: dict[str, str]) -> None:
        super().__init__(f"{name}.public.{name}", mode, f"{name}_public_{name}__dd")
        self.source, (self.database, login) = name, postgres()
        self.run("""CREATE TABLE orders (id int PRIMARY KEY, city text, "order" int NOT NULL);
                    INSERT INTO orders SELECT n, 'City ' || n, 0 FROM generate_series(1, 60) n""")
        self.write_as_last_release()
        self.worker.put(name, {
            "connector.class": "io.debezium.connector.postgresql.PostgresConnector", "database.hostname": "127.0.0.1", "topic.prefix": name,
            **{f"database.{key}": value for key, value in login.items()}, "slot.name": name, "publication.name": name,
            "table.include.list": f"public.{name}", "publication.autocreate.mode": "filtered", **config})
        self.it.arrived(self.table, 60)

    def run(self, text: str) -> psycopg.Cursor:
        return self.database.execute(text.replace("orders", self.source))

    def check(self) -> None:
        def shown(row: Row) -> Row:
            return {name: (row.get("payload") or row)[name] for name in ("id", "city", "order")}

        self.expect(self.run("SELECT * FROM orders").fetchall(), shown)

    def live(self) -> None:
        """The key gets a new schema after the upgrade. At the end a new snapshot fills a recreated topic."""
        self.run('UPDATE orders SET "order" = 1 WHERE id <= 30; DELETE FROM orders WHERE id % 10 = 0')
        self.it.arrived(self.table, 60 + 30 + 2 * 6)
        self.upgrade()
        self.check()
        self.run("""ALTER TABLE orders ALTER id TYPE bigint; UPDATE orders SET "order" = 2, city = NULL WHERE id % 2 = 0;
                    DELETE FROM orders WHERE id % 7 = 0; UPDATE orders SET id = id + 5000000000 WHERE id % 11 = 0;
                    INSERT INTO orders VALUES (10, 'Back', 3)""")
        self.check()
        self.set_state(self.source, "stop", "STOPPED")
        self.run('UPDATE orders SET "order" = 4; DELETE FROM orders WHERE id % 3 = 0')
        self.recreate()
        self.worker.call(f"DELETE /connectors/{self.source}/offsets")
        self.set_state(self.source, "resume", "RUNNING")
        self.check()


@cache
def postgres() -> tuple[psycopg.Connection, dict[str, object]]:
    server = AT_END.enter_context(Server("postgres"))
    server.start()
    login = {"user": "postgres", "password": "headwater-test", "dbname": "postgres", "port": server.port}
    return AT_END.enter_context(psycopg.connect(host="127.0.0.1", autocommit=True, row_factory=psycopg.rows.dict_row, **login)), login


def follow_keys(it: Keyed, keys: list[bytes]) -> None:
    it.write_as_last_release()
    it.write(keys * 2)
    it.write(keys[:2], "tombstone")
    it.upgrade()
    it.check()
    it.write(keys[1:4])
    it.write(keys[3:5], "tombstone")
    it.write(keys[5:6], "empty")
    it.check()
    it.add_partition()
    it.write(keys[:3], partition=1, timestamp=START_MS)
    it.check()
    it.recreate()
    it.write(keys[1:2] + keys[4:5])
    it.write(keys[6:7], "tombstone")
    it.check()


@case
def bytes_with_binary_keys() -> None:
    # These numbers begin like keys with different schema ids, and end alike.
    follow_keys(Keyed("binary", "key_value"), [struct.pack(">q", it << 24) for it in range(40)])


@case
def json_with_odd_names_and_keys_that_look_alike() -> None:
    names = dict.fromkeys(["select", 'a"b', "{table}", "_key", "_row_rank", "a.b"], "x")
    keys = [b"1", b"1.0", b'"1"', b"01", b'{"id":1}', b'{"id": 1}', b"", b"\xff", b'{"id":1,"id":1}']
    follow_keys(Keyed("odd", "value_json", names), keys)


@case
def a_wide_table() -> None:
    follow_keys(Keyed("wide", "value_json", {f"column{it}": it for it in range(300)}), [b"%d" % it for it in range(9)])


@case
def a_key_leaves_a_partition_that_has_a_higher_generation() -> None:
    it = Keyed("moved", "value_json")
    it.add_partition()
    it.it.configure(it.name, it.mode)
    it.write([b"a"])
    it.write([b"a"], partition=1, timestamp=START_MS)
    it.check()
    # A restore of the first partition would give such a row.
    table = it.it.pyiceberg.table(it.table)
    rows = table.scan("n = 1").to_arrow()
    restored = [{**row, "_kafka": {**row["_kafka"], "generation": 1}} for row in rows.to_pylist()]
    table.append(pyarrow.Table.from_pylist(restored, rows.schema))
    it.check()


@case
def avro_keys_are_columns_and_outlive_their_schema() -> None:
    it = Keyed("avro", "value_schema_id_prefix")
    keys = [it.avro("key", {"id": "int"}, {"id": number}) for number in range(9)]
    follow_keys(it, keys)
    it.write([it.avro("key", {"id": ["null", "long"]}, {"id": number}) for number in (1, 2)])
    del it.last[keys[1]], it.last[keys[2]]
    it.check()
    ids = {row["_key"]["id"] for row in it.it.pyiceberg.rows(it.table) if row["_kafka"]["kind"]}
    equal(ids, set(range(7)), "the decoded keys")


@case
def avro_keys_of_two_types_have_the_same_fields() -> None:
    it = Keyed("types", "value_schema_id_prefix")
    follow_keys(it, [it.avro("key", {"id": "int"}, {"id": number}, record) for number in range(5) for record in ("Order", "User")])


@case
def change_events_in_avro_and_a_compaction_that_leaves_only_tombstones() -> None:
    it = Orders("avros", "value_schema_id_prefix", {"key.converter": AVRO, "value.converter": AVRO})
    it.live()
    it.set_state(f"iceberg-{it.name}", "stop", "STOPPED")
    it.it.command_line("config", "alter", "--topic", it.name, *(f"--set={config}" for config in COMPACTS_SOON))
    it.run("DELETE FROM orders WHERE id BETWEEN 2 AND 25")

    def is_compacted() -> None:
        it.run('UPDATE orders SET "order" = "order" + 1 WHERE id = 1')
        records = it.records()
        deleted = {record.key() for record in records if record.value() is None}
        assert deleted and not any(record.value() for record in records if record.key() in deleted), "the topic has deletes"

    eventually(is_compacted, LONG_PATIENCE_S)
    it.set_state(f"iceberg-{it.name}", "resume", "RUNNING")
    it.check()


@case
def change_events_in_json_with_schemas() -> None:
    Orders("jsons", "value_json", {}).live()


@case
def flattened_change_events() -> None:
    unwrap = {"type": "io.debezium.transforms.ExtractNewRecordState", "delete.tombstone.handling.mode": "rewrite-with-tombstone", "add.fields": "op"}
    Orders("flats", "value_json", {"value.converter": JSON, "value.converter.schemas.enable": "false", "transforms": "unwrap",
                                   **{f"transforms.unwrap.{key}": value for key, value in unwrap.items()}}).live()


if __name__ == "__main__":
    main()
