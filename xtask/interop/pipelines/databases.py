"""The databases of one seed. `shop` has the source's tables, and `copy` has those of the sinks."""
import zlib
from collections.abc import Sequence
from typing import Any, ClassVar

import psycopg
import pymysql

from harness import LONG_PATIENCE_S

Row = dict[str, Any]
VIOLATIONS = (psycopg.IntegrityError, pymysql.IntegrityError)
# The databases refuse a few valid queries, such as a FULL JOIN whose equality PostgreSQL has optimized away.
REFUSALS = (psycopg.errors.FeatureNotSupported, psycopg.errors.GroupingError, pymysql.OperationalError, pymysql.ProgrammingError, pymysql.NotSupportedError)


class Database:
    """A new database on a shared server, with one connection."""

    USER: ClassVar[str]
    PASSWORD: ClassVar[str]
    CLASS: ClassVar[str]
    SCHEME: ClassVar[str]
    # The server's arguments that undo those of xtask/tools/servers.
    DEFAULTS: ClassVar[tuple[str, ...]] = ()

    def __init__(self, port: int, name: str) -> None:
        self.port, self.name = port, name
        with self.connect(None) as first:
            first.cursor().execute(f"CREATE DATABASE {name}")
        self.connection = self.connect(name)

    def connect(self, name: str | None) -> Any:
        """A connection with autocommit."""
        raise NotImplementedError

    def rows(self, statement: str) -> list[Row]:
        with self.connection.cursor() as cursor:
            cursor.execute(statement)
            names = [column[0].lower() for column in cursor.description or []]
            return [dict(zip(names, row)) for row in cursor.fetchall()] if names else []

    def table(self, name: str) -> list[Row]:
        """A sink creates a table for its first row."""
        try:
            return self.rows(f"SELECT * FROM {name}")
        except (psycopg.errors.UndefinedTable, pymysql.ProgrammingError):
            return []

    def change(self, statements: Sequence[str], end: str | None) -> None:
        """Leaves out the changes that violate a constraint. With an `end`, such as COMMIT, all are one transaction."""
        if end:
            self.rows("BEGIN")
        for statement in statements:
            if end:
                self.rows("SAVEPOINT last")
            try:
                self.rows(statement)
            except VIOLATIONS:
                if end:
                    self.rows("ROLLBACK TO SAVEPOINT last")
        if end:
            self.rows(end)

    def topic(self, prefix: str, table: str) -> str:
        return f"{prefix}.{self.name}.{table}"

    def source(self, prefix: str) -> dict[str, object]:
        return {"connector.class": self.CLASS, "topic.prefix": prefix, "database.hostname": "127.0.0.1", "database.port": self.port,
                "database.user": self.USER, "database.password": self.PASSWORD}

    def sink(self) -> dict[str, object]:
        return {"connection.url": f"jdbc:{self.SCHEME}://127.0.0.1:{self.port}/{self.name}", "connection.user": self.USER,
                "connection.password": self.PASSWORD}

    def drop(self) -> None:
        self.connection.close()
        with self.connect(None) as last:
            last.cursor().execute(f"DROP DATABASE {self.name}")


class Postgres(Database):
    USER, PASSWORD, CLASS, SCHEME = "postgres", "headwater-test", "io.debezium.connector.postgresql.PostgresConnector", "postgresql"

    def connect(self, name: str | None) -> Any:
        return psycopg.connect(host="127.0.0.1", port=self.port, user=self.USER, password=self.PASSWORD, dbname=name or "postgres",
                               autocommit=True, prepare_threshold=None, connect_timeout=LONG_PATIENCE_S)

    def topic(self, prefix: str, table: str) -> str:
        return f"{prefix}.public.{table}"

    def source(self, prefix: str) -> dict[str, object]:
        return super().source(prefix) | {"database.dbname": self.name, "slot.name": prefix, "publication.name": prefix}

    def drop(self) -> None:
        """This frees the slots, of which the server has ten."""
        self.rows(f"SELECT pg_terminate_backend(pid, {LONG_PATIENCE_S * 1000}) FROM pg_stat_activity "
                  "WHERE datname = current_database() AND pid <> pg_backend_pid() AND backend_type <> 'autovacuum worker'")
        super().drop()


class MySql(Database):
    USER, PASSWORD, CLASS, SCHEME = "connect", "connect", "io.debezium.connector.mysql.MySqlConnector", "mysql"
    DEFAULTS = ("--binlog-row-metadata=MINIMAL", "--gtid-mode=OFF", "--enforce-gtid-consistency=OFF")

    def connect(self, name: str | None) -> Any:
        return pymysql.connect(host="127.0.0.1", port=self.port, user=self.USER, password=self.PASSWORD, database=name, autocommit=True,
                               connect_timeout=LONG_PATIENCE_S)

    def source(self, prefix: str) -> dict[str, object]:
        return super().source(prefix) | {"database.include.list": self.name, "database.server.id": 2 + zlib.crc32(prefix.encode()) // 4}


class MariaDb(MySql):
    CLASS, SCHEME = "io.debezium.connector.mariadb.MariaDbConnector", "mariadb"
    DEFAULTS = ("--binlog-row-metadata=NO_LOG",)


ENGINES: dict[str, type[Database]] = {"postgres": Postgres, "mysql": MySql, "mariadb": MariaDb}
