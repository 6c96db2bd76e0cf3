"""One adapter for each database that a source reads. An adapter owns one table, whose rows have an id and a version."""
import datetime
import zlib
from abc import ABC, abstractmethod
from contextlib import closing
from typing import Any, ClassVar, NamedTuple

import psycopg
import pymongo
import pymysql

from harness import LONG_PATIENCE_S
from processes import Server

# A server that was killed causes these.
OUTAGES = (psycopg.OperationalError, pymysql.OperationalError, pymysql.InterfaceError, pymysql.InternalError, pymongo.errors.PyMongoError)
NOTE = "a note of an ordinary length"


class Change(NamedTuple):
    """Without `before` it inserts a row, and without `after` it deletes one. Both are ids."""

    before: int | None
    after: int | None
    version: int


class Source(ABC):
    """The table `table`, and the connector that sends it to `topic`."""

    SERVER: ClassVar[str]
    CLASS: ClassVar[str]
    # The table's schema or database.
    SPACE = "shop"

    def __init__(self, server: Server, run: str) -> None:
        self.port, self.table, self.name = server.port, run, f"{self.SERVER}_{run}"
        self.topic = f"{self.name}.{self.SPACE}.{run}"
        self.create()

    def config(self, partitions: int) -> dict[str, object]:
        return {"connector.class": self.CLASS, "topic.prefix": self.name, "topic.creation.default.partitions": partitions,
                "topic.creation.default.replication.factor": 1, **self.settings()}

    @abstractmethod
    def settings(self) -> dict[str, object]:
        """The connector's own settings."""

    @abstractmethod
    def create(self) -> None:
        """Creates the table."""

    @abstractmethod
    def fill(self, ids: range) -> None:
        """Inserts many rows with the version 0. A SQL database does so in one transaction."""

    @abstractmethod
    def apply(self, changes: list[Change]) -> None:
        """Commits the changes. After an error in OUTAGES any of them may have taken effect."""

    @abstractmethod
    def rows(self) -> dict[int, int]:
        """The version of each id."""


class Sql(Source):
    """The connection is kept until it fails."""

    connection: Any = None
    # A query that gives the column n with the numbers from {0} to {1}.
    NUMBERS: ClassVar[str]

    @abstractmethod
    def connect(self) -> Any:
        """A connection without autocommit."""

    def execute(self, *statements: str) -> list[Any]:
        """Runs one transaction, and gives the rows of its last statement."""
        connection, self.connection = self.connection or self.connect(), None
        with closing(connection.cursor()) as cursor:
            for statement in statements:
                cursor.execute(statement)
            rows = list(cursor.fetchall()) if cursor.description else []
        connection.commit()
        self.connection = connection
        return rows

    def create(self) -> None:
        self.execute(f"CREATE TABLE {self.table} (id int PRIMARY KEY, version int, note varchar(80), price decimal(10, 2), day date)")

    def fill(self, ids: range) -> None:
        numbers = self.NUMBERS.format(ids[0], ids[-1])
        self.execute(f"INSERT INTO {self.table} SELECT n, 0, '{NOTE}', n % 1000 / 4.0, DATE '2026-01-02' FROM ({numbers}) numbers")

    def apply(self, changes: list[Change]) -> None:
        def statement(before: int | None, after: int | None, version: int) -> str:
            if before is None:
                return f"INSERT INTO {self.table} VALUES ({after}, {version}, '{NOTE}', 1.25, '2026-01-02')"
            if after is None:
                return f"DELETE FROM {self.table} WHERE id = {before}"
            return f"UPDATE {self.table} SET id = {after}, version = {version} WHERE id = {before}"

        self.execute(*(statement(*change) for change in changes))

    def rows(self) -> dict[int, int]:
        return dict(self.execute(f"SELECT id, version FROM {self.table}"))


def postgres_login(port: int) -> psycopg.Connection[Any]:
    return psycopg.connect(host="127.0.0.1", port=port, user="postgres", password="headwater-test", connect_timeout=LONG_PATIENCE_S)


class Postgres(Sql):
    SERVER, CLASS, SPACE = "postgres", "io.debezium.connector.postgresql.PostgresConnector", "public"
    NUMBERS = "SELECT generate_series({}, {}) AS n"

    def connect(self) -> Any:
        return postgres_login(self.port)

    def settings(self) -> dict[str, object]:
        return {"database.hostname": "127.0.0.1", "database.port": self.port, "database.dbname": "postgres", "database.user": "postgres",
                "database.password": "headwater-test", "plugin.name": "pgoutput", "slot.name": self.table,
                "table.include.list": f"public.{self.table}"}


class MySql(Sql):
    SERVER, CLASS = "mysql", "io.debezium.connector.mysql.MySqlConnector"
    NUMBERS = "WITH RECURSIVE counter (n) AS (SELECT {} UNION ALL SELECT n + 1 FROM counter WHERE n < {}) SELECT n FROM counter"
    RECURSION_LIMIT = "cte_max_recursion_depth"

    def connect(self) -> Any:
        return pymysql.connect(host="127.0.0.1", port=self.port, user="connect", password="connect", database="shop",
                               connect_timeout=LONG_PATIENCE_S, init_command=f"SET {self.RECURSION_LIMIT} = 1000000000")

    def settings(self) -> dict[str, object]:
        return {"database.hostname": "127.0.0.1", "database.port": self.port, "database.user": "connect", "database.password": "connect",
                "database.server.id": 2 + zlib.crc32(self.name.encode()) // 4, "table.include.list": f"shop.{self.table}",
                "include.schema.changes": "false"}


class MariaDb(MySql):
    SERVER, CLASS = "mariadb", "io.debezium.connector.mariadb.MariaDbConnector"
    RECURSION_LIMIT = "max_recursive_iterations"


class MongoDb(Source):
    SERVER, CLASS = "mongodb", "io.debezium.connector.mongodb.MongoDbConnector"

    def settings(self) -> dict[str, object]:
        return {"mongodb.connection.string": f"mongodb://127.0.0.1:{self.port}/?replicaSet=rs0",
                "collection.include.list": f"shop.{self.table}"}

    def create(self) -> None:
        self.client = pymongo.MongoClient("127.0.0.1", self.port, replicaSet="rs0", serverSelectionTimeoutMS=1000 * LONG_PATIENCE_S)
        self.collection = self.client.shop.create_collection(self.table)

    @staticmethod
    def document(key: int, version: int) -> dict[str, object]:
        day = datetime.datetime(2026, 1, 2, tzinfo=datetime.UTC)
        return {"_id": key, "id": key, "version": version, "note": NOTE, "day": day}

    def fill(self, ids: range) -> None:
        for start in range(0, len(ids), 50_000):
            self.collection.insert_many(self.document(key, 0) for key in ids[start:start + 50_000])

    def apply(self, changes: list[Change]) -> None:
        """The event of an update holds the document as it is later, so this replaces documents. Every other list is a transaction."""
        writes: list[Any] = []
        for before, after, version in changes:
            if before is not None and before != after:
                writes.append(pymongo.DeleteOne({"_id": before}))
            if after is not None:
                document = self.document(after, version)
                writes.append(pymongo.ReplaceOne({"_id": after}, document) if before == after else pymongo.InsertOne(document))
        if len(changes) % 2:
            self.collection.bulk_write(writes)
        else:
            with self.client.start_session() as session, session.start_transaction():
                self.collection.bulk_write(writes, session=session)

    def rows(self) -> dict[int, int]:
        return {it["_id"]: it["version"] for it in self.collection.find({}, ["version"])}


SOURCES: list[type[Source]] = [Postgres, MySql, MariaDb, MongoDb]
