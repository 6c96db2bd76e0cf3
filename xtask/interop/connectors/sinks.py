"""One adapter for each system that a sink writes to. A sink's connector reads the topics of several sources."""
from abc import ABC, abstractmethod
from pathlib import Path
from typing import Any, ClassVar

import boto3
import botocore.config
import botocore.exceptions
import duckdb
import psycopg

from connectors.sources import MongoDb, Source, postgres_login
from connectors.topics import version_in
from processes import Server, send

KAFKA = "org.apache.kafka.connect.transforms."
PREDICATES = {"tombstone": {"type": KAFKA + "predicates.RecordIsTombstone"},
              "documents": {"type": KAFKA + "predicates.TopicNameMatches", "pattern": f"{MongoDb.SERVER}_.*"}}
DOCUMENT = {"type": "io.debezium.connector.mongodb.transforms.ExtractNewDocumentState", "predicate": "documents",
            "delete.tombstone.handling.mode": "tombstone"}
ROW = {**DOCUMENT, "type": "io.debezium.transforms.ExtractNewRecordState", "negate": "true"}
NO_TOMBSTONES = {"type": KAFKA + "Filter", "predicate": "tombstone"}
ORIGIN = {"type": KAFKA + "InsertField$Value", "partition.field": "kafka_partition", "offset.field": "kafka_offset"}


def transforms(**steps: dict[str, str]) -> dict[str, object]:
    """A worker refuses a predicate that no step uses."""
    used = {step["predicate"]: PREDICATES[step["predicate"]] for step in steps.values() if "predicate" in step}
    return section("transforms", steps) | section("predicates", used)


def section(name: str, parts: dict[str, dict[str, str]]) -> dict[str, object]:
    return {name: ",".join(parts), **{f"{name}.{alias}.{key}": value for alias, part in parts.items() for key, value in part.items()}}


class Sink(ABC):
    SERVER: ClassVar[str]

    def __init__(self, server: Server, folder: Path) -> None:
        self.port, self.folder, self.name = server.port, folder, type(self).__name__

    @abstractmethod
    def settings(self) -> dict[str, object]:
        """The connector's config without its topics."""


class Copy(Sink):
    """It keeps the newest row of each key."""

    @abstractmethod
    def rows(self, source: Source) -> dict[int, int]:
        """The version of each id. It raises AssertionError while the system cannot tell."""


class Journal(Sink):
    """It keeps each record that is no tombstone, exactly once."""

    @abstractmethod
    def records(self, source: Source) -> list[tuple[Any, ...]]:
        """The first fields of each record's Event. It raises AssertionError while the system cannot tell."""


class PostgresSink(Sink):
    SERVER = "postgres"

    def table(self, prefix: str) -> dict[str, object]:
        return {"connector.class": "io.debezium.connector.jdbc.JdbcSinkConnector", "connection.username": "postgres",
                "connection.url": f"jdbc:postgresql://127.0.0.1:{self.port}/postgres", "connection.password": "headwater-test",
                "schema.evolution": "basic", "collection.name.format": prefix + "_${topic}"}

    def select(self, columns: str, prefix: str, source: Source) -> list[Any]:
        try:
            with postgres_login(self.port) as connection:
                return connection.execute(f"SELECT {columns} FROM {prefix}_{source.topic.replace('.', '_')}").fetchall()
        except (psycopg.OperationalError, psycopg.errors.UndefinedTable) as error:
            raise AssertionError(error) from error


class PostgresCopy(PostgresSink, Copy):
    def settings(self) -> dict[str, object]:
        return {**self.table("copy"), "insert.mode": "upsert", "primary.key.mode": "record_key", "delete.enabled": "true",
                **transforms(document=DOCUMENT)}

    def rows(self, source: Source) -> dict[int, int]:
        return dict(self.select("id, version", "copy", source))


class PostgresJournal(PostgresSink, Journal):
    """Its tables have no key, so a record that is written twice shows."""

    def settings(self) -> dict[str, object]:
        # Without the envelope's name, each event is one row.
        renamed = {"type": KAFKA + "SetSchemaMetadata$Value", "schema.name": "Event"}
        return {**self.table("journal"), "exactly.once": "required", "field.include.list": "kafka_partition,kafka_offset,op",
                **transforms(filter=NO_TOMBSTONES, origin=ORIGIN, renamed=renamed)}

    def records(self, source: Source) -> list[tuple[Any, ...]]:
        return self.select("kafka_partition, kafka_offset, op", "journal", source)


class OpenSearch(Copy):
    SERVER = "opensearch"

    def settings(self) -> dict[str, object]:
        return {"connector.class": "io.aiven.kafka.connect.opensearch.OpensearchSinkConnector", "behavior.on.null.values": "delete",
                "connection.url": f"http://127.0.0.1:{self.port}",
                **transforms(row=ROW, document=DOCUMENT, key={"type": KAFKA + "ExtractField$Key", "field": "id"},
                             reserved={"type": KAFKA + "ReplaceField$Value", "exclude": "_id"})}

    def rows(self, source: Source) -> dict[int, int]:
        send(self.port, f"POST /{source.topic}/_refresh")
        rows: dict[int, int] = {}
        query = {"size": 10_000, "sort": ["id"], "_source": False, "docvalue_fields": ["version"]}
        while hits := send(self.port, f"POST /{source.topic}/_search?filter_path=hits.hits._id,hits.hits.fields,hits.hits.sort", query):
            hits = hits["hits"]["hits"]
            rows |= {int(hit["_id"]): hit["fields"]["version"][0] for hit in hits}
            query["search_after"] = hits[-1]["sort"]
        return rows


class S3(Journal):
    """DuckDB reads downloaded files, so it needs no extension."""

    SERVER = "s3"
    KEY, SECRET, REGION = "connect", "connect-secret", "us-east-1"

    def __init__(self, server: Server, folder: Path) -> None:
        super().__init__(server, folder)
        self.url = f"http://127.0.0.1:{self.port}"
        options = botocore.config.Config(proxies={}, retries={"max_attempts": 0}, s3={"addressing_style": "path"}, defaults_mode="legacy")
        self.client = boto3.client("s3", self.REGION, endpoint_url=self.url, aws_access_key_id=self.KEY, aws_secret_access_key=self.SECRET,
                                   config=options)
        self.duckdb = duckdb.connect(config={"autoinstall_known_extensions": False, "autoload_known_extensions": False, "threads": 1})
        # The records of each object, by its name and its tag.
        self.known: dict[tuple[str, str], list[tuple[Any, ...]]] = {}

    def settings(self) -> dict[str, object]:
        return {"connector.class": "io.confluent.connect.s3.S3SinkConnector", "store.url": self.url, "s3.bucket.name": "lake",
                "s3.region": self.REGION, "aws.access.key.id": self.KEY, "aws.secret.access.key": self.SECRET,
                "format.class": "io.confluent.connect.s3.format.parquet.ParquetFormat", "flush.size": 100,
                "rotate.schedule.interval.ms": 2000, "timezone": "UTC", **transforms(filter=NO_TOMBSTONES, origin=ORIGIN)}

    def records(self, source: Source) -> list[tuple[Any, ...]]:
        try:
            pages = self.client.get_paginator("list_objects_v2").paginate(Bucket="lake", Prefix=f"topics/{source.topic}/")
            return [record for page in pages for it in page.get("Contents", []) for record in self.read(it["Key"], it["ETag"])]
        except (botocore.exceptions.BotoCoreError, botocore.exceptions.ClientError) as error:
            raise AssertionError(error) from error

    def read(self, name: str, tag: str) -> list[tuple[Any, ...]]:
        if (name, tag) not in self.known:
            file = self.folder / "download.parquet"
            file.write_bytes(self.client.get_object(Bucket="lake", Key=name, IfMatch=tag)["Body"].read())
            rows = self.duckdb.execute("SELECT kafka_partition, kafka_offset, op, after FROM read_parquet(?)", [str(file)]).fetchall()
            self.known[name, tag] = [(*row[:3], version_in(row[3])) for row in rows]
        return self.known[name, tag]


SINKS: list[type[Sink]] = [PostgresCopy, PostgresJournal, S3, OpenSearch]
