"""The topics that become tables. A feed writes records, and derives the table's rows from what a foreign consumer reads."""
import io
import json
from abc import ABC, abstractmethod
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from typing import Any, ClassVar

import fastavro
from confluent_kafka import Message, Producer

from consumers import Records
from harness import LONG_PATIENCE_S, eventually
from lake.readers import Row
from processes import Platform, Registry, send

EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
PARTITIONS = 2
# The second city needs escaping in a path, and is longer than a truncated bound.
CITIES = ["Accra", "São Paulo/Zona Sul = 100 %", None]
# Each value that must become a dead letter contains this.
MISFIT = b"misfit"


class Feed(ABC):
    """A topic with the setting headwater.iceberg.mode. A record's number is unique, and later ones have higher numbers."""

    MODE: ClassVar[str]
    # The types of columns before and after the schema change.
    TYPES: ClassVar[tuple[dict[str, str], dict[str, str]]]

    def __init__(self, broker: Platform, registry: Registry, topic: str) -> None:
        self.registry, self.topic, self.table = registry, topic, f"headwater.{topic}"
        self.records, self.dead_letters = Records(broker.at, topic), Records(broker.at, f"{topic}.iceberg-dlq")
        self.is_evolved, self.committed = False, 0

    @abstractmethod
    def encode(self, number: int) -> bytes:
        """The value of a record."""

    @abstractmethod
    def decode(self, value: bytes) -> Row:
        """The columns of a value."""

    def misfits(self, number: int) -> list[bytes]:
        """Values that the table cannot take."""
        return []

    def produce(self, producer: Producer, number: int, has_misfits: bool) -> int:
        """Gives the number of records. Some have no key, some have headers, and some are tombstones."""
        values = [None if number % 13 == 12 else self.encode(number), *(self.misfits(number) if has_misfits else [])]
        headers = [("trace", b"\xff%d" % number), ("trace", b""), ("empty", None)][:number % 4]
        for value in values:
            producer.produce(self.topic, value, b"\xfe%d" % number if number % 5 else None, partition=number % PARTITIONS, headers=headers)
        return len(values)

    def row(self, message: Message) -> Row | None:
        envelope = {"partition": message.partition(), "offset": message.offset(), "key": message.key(),
                    "timestamp": EPOCH + timedelta(milliseconds=message.timestamp()[1]),
                    "headers": [{"key": key, "value": value} for key, value in message.headers() or []],
                    "generation": 0, "kind": "tombstone" if message.value() is None else "value"}
        # Only a key that is text is decoded.
        key = message.key().decode() if (message.key() or b"\xfe").isascii() else None
        return {**({} if message.value() is None else self.decode(message.value())), "_kafka": envelope, "_key": key}

    def messages(self) -> list[Message]:
        def check() -> list[Message]:
            messages = self.records.read()
            assert len(messages) == self.committed, f"the consumer has {len(messages)} of {self.committed} records of {self.topic}"
            return messages

        return eventually(check, LONG_PATIENCE_S)

    def rows(self) -> list[Row]:
        return [row for it in self.messages() if MISFIT not in (it.value() or b"") and (row := self.row(it))]

    def rejected(self) -> set[bytes]:
        return {it.value() for it in self.messages() if MISFIT in (it.value() or b"")}


class Bytes(Feed):
    MODE = "key_value"
    TYPES = ({"value": "binary", "_kafka.offset": "long", "_kafka.timestamp": "timestamptz", "_kafka.key": "binary"},) * 2

    def encode(self, number: int) -> bytes:
        return b"\xff\x00%d" % number * (number % 9)

    def decode(self, value: bytes) -> Row:
        return {"value": value}


class Json(Feed):
    MODE = "value_json"
    TYPES = ({"id": "long", "price": "double", "paid": "boolean"}, {"id": "long", "note": "string", "address.floor": "long"})

    def encode(self, number: int) -> bytes:
        value = {"id": number, "city": CITIES[number % 3], "price": number + 0.5, "paid": number % 2 == 0, "tags": ["new", str(number)],
                 "address": {"street": f"Street {number}"}}
        if self.is_evolved:
            value |= {"note": f"note {number}", "address": {"street": "High Street", "floor": number % 7}}
        return json.dumps(value).encode()

    def decode(self, value: bytes) -> Row:
        return json.loads(value)

    def misfits(self, number: int) -> list[bytes]:
        return [b"{%b %d" % (MISFIT, number), b'{"id": %d} %b' % (number, MISFIT)]


def order_schema(is_evolved: bool) -> dict[str, Any]:
    def record(name: str, types: dict[str, Any], added: dict[str, str]) -> dict[str, Any]:
        optional = [{"name": key, "type": ["null", kind], "default": None} for key, kind in added.items() if is_evolved]
        return {"type": "record", "name": name, "fields": [*({"name": key, "type": kind} for key, kind in types.items()), *optional]}

    return record("Order", {
        "id": "long" if is_evolved else "int", "city": ["null", "string"], "price": "double" if is_evolved else "float",
        "total": {"type": "bytes", "logicalType": "decimal", "precision": 12, "scale": 2}, "due": {"type": "int", "logicalType": "date"},
        "placed": {"type": "long", "logicalType": "timestamp-millis"}, "tags": {"type": "array", "items": "string"},
        "counts": {"type": "map", "values": "int"}, "address": record("Address", {"street": "string"}, {"floor": "int"})}, {"note": "string"})


class Avro(Feed):
    MODE = "value_schema_id_prefix"
    TYPES = ({"id": "int", "price": "float", "due": "date", "placed": "timestamptz"},
             {"id": "long", "price": "double", "note": "string", "address.floor": "int"})

    def __init__(self, broker: Platform, registry: Registry, topic: str) -> None:
        super().__init__(broker, registry, topic)
        self.prefixes: dict[bool, bytes] = {}
        self.schemas: dict[bytes, Any] = {}

    def prefix(self) -> bytes:
        if self.is_evolved not in self.prefixes:
            schema, request = order_schema(self.is_evolved), f"POST /subjects/{self.topic}-value/versions"
            prefix = b"\0" + eventually(lambda: send(self.registry.port, request, {"schema": json.dumps(schema)}), LONG_PATIENCE_S)["id"].to_bytes(4)
            self.prefixes[self.is_evolved], self.schemas[prefix] = prefix, fastavro.parse_schema(schema)
        return self.prefixes[self.is_evolved]

    def encode(self, number: int) -> bytes:
        """The wider types get values that the narrower ones cannot hold. Half of the times lie before 1970."""
        prefix, output = self.prefix(), io.BytesIO()
        fastavro.schemaless_writer(output, self.schemas[prefix], {
            "id": number + self.is_evolved * 2**40, "city": CITIES[number % 3], "price": number + (0.1 if self.is_evolved else 0.25),
            "total": Decimal(number * 101 - 5000) / 100, "due": date(2026, 1, 1) + timedelta(number), "tags": ["new", str(number)][:number % 3],
            "placed": EPOCH + timedelta(milliseconds=number if number % 2 else -number - 1), "counts": {"items": number},
            "address": {"street": f"Street {number}", "floor": number % 7}, "note": f"note {number}"})
        return prefix + output.getvalue()

    def decode(self, value: bytes) -> Row:
        row = fastavro.schemaless_reader(io.BytesIO(value[5:]), self.schemas[value[:5]])
        # Arrow gives a map as a list of pairs.
        return {**row, "counts": list(row["counts"].items())}

    def misfits(self, number: int) -> list[bytes]:
        return [b"%b %d" % (MISFIT, number)]


class Plain(Avro):
    """The topic of an ordinary connector, whose table has partitions and no column `_kafka`."""

    def connector(self) -> dict[str, object]:
        return {"connector.class": "org.apache.iceberg.connect.IcebergSinkConnector", "topics": self.topic, "tasks.max": PARTITIONS,
                "key.converter": "org.apache.kafka.connect.converters.ByteArrayConverter",
                "header.converter": "org.apache.kafka.connect.converters.ByteArrayConverter",
                "value.converter": "io.confluent.connect.avro.AvroConverter", "consumer.override.isolation.level": "read_committed",
                "errors.tolerance": "all", "errors.deadletterqueue.topic.name": self.dead_letters.topic,
                "errors.deadletterqueue.context.headers.enable": "true", "errors.retry.delay.max.ms": 1000, "iceberg.tables": self.table,
                "iceberg.tables.auto-create-enabled": "true", "iceberg.tables.evolve-schema-enabled": "true",
                "iceberg.tables.default-partition-by": "city,day(placed),bucket(id, 2)", "iceberg.control.commit.interval-ms": 1000}

    def row(self, message: Message) -> Row | None:
        return None if message.value() is None else self.decode(message.value())
