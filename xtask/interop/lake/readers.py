"""A bucket with a catalogue, and the foreign readers of its tables. Each reader gets its keys and addresses from here."""
import base64
import os
import subprocess
from contextlib import ExitStack
from importlib import resources
from pathlib import Path
from typing import Any, Protocol

import duckdb
import pyarrow.parquet
from pyiceberg.catalog.rest import RestCatalog
from pyiceberg.exceptions import NoSuchTableError
from pyiceberg.table import Table

import maven
from processes import Server

Row = dict[str, Any]
# In the order in which DuckDB must load them.
EXTENSIONS = ["httpfs", "avro", "iceberg"]

# No client may look for credentials. Without SPARK_LOCAL_IP, Spark takes the address of a network interface.
os.environ |= {"AWS_EC2_METADATA_DISABLED": "true", "AWS_CONFIG_FILE": os.devnull, "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
               "SPARK_LOCAL_IP": "127.0.0.1"}


def extension_file(name: str) -> Path:
    return next(Path(str(resources.files(f"duckdb_extension_{name}"))).rglob(f"{name}.duckdb_extension"))


def s3_properties(s3: Server) -> dict[str, str]:
    return {"s3.endpoint": f"http://127.0.0.1:{s3.port}", "s3.access-key-id": "connect", "s3.secret-access-key": "connect-secret",
            "s3.path-style-access": "true", "client.region": "us-east-1"}


class Lake:
    def __init__(self, at_end: ExitStack) -> None:
        self.s3 = at_end.enter_context(Server("s3"))
        self.catalogue = at_end.enter_context(Server("iceberg", str(self.s3.port)))
        self.s3.start()
        self.catalogue.start()
        self.properties = {"uri": f"http://127.0.0.1:{self.catalogue.port}", **s3_properties(self.s3)}

    def settings(self) -> dict[str, object]:
        """The catalogue's settings for a sink or a worker."""
        return {f"iceberg.catalog.{key}": value for key, value in {"type": "rest", **self.properties}.items()}


class Reader(Protocol):
    def rows(self, table: str, condition: str = "true") -> list[Row]:
        """The rows of the current snapshot that meet a condition in SQL."""


class PyIceberg:
    def __init__(self, lake: Lake) -> None:
        self.catalogue = RestCatalog("lake", **lake.properties, **{"s3.resolve-region": "false", "auth": {"type": "noop"}})

    def table(self, name: str) -> Table:
        try:
            return self.catalogue.load_table(name)
        except NoSuchTableError as error:
            raise AssertionError(f"there is no table {name}") from error

    def rows(self, table: str, condition: str = "true") -> list[Row]:
        return self.table(table).scan(condition).to_arrow().to_pylist()

    def files(self, table: str, condition: str = "true") -> int:
        """The number of data files that the query reads."""
        return len(list(self.table(table).scan(condition).plan_files()))


def open_duckdb() -> duckdb.DuckDBPyConnection:
    database = duckdb.connect(config={"autoinstall_known_extensions": False, "autoload_known_extensions": False, "threads": 2})
    for name in EXTENSIONS:
        database.execute(f"LOAD '{extension_file(name)}'")
    return database.execute("SET TimeZone = 'UTC'; SET enable_external_file_cache = false")


class DuckDb:
    def __init__(self, lake: Lake) -> None:
        self.database = open_duckdb()
        self.database.execute(f"""
            CREATE SECRET (TYPE s3, KEY_ID 'connect', SECRET 'connect-secret', REGION 'us-east-1', ENDPOINT '127.0.0.1:{lake.s3.port}',
                           URL_STYLE 'path', USE_SSL false);
            ATTACH '' AS lake (TYPE iceberg, ENDPOINT '{lake.properties["uri"]}', AUTHORIZATION_TYPE 'none', ACCESS_DELEGATION_MODE 'none')""")

    def run(self, statement: str) -> list[Row]:
        return self.database.execute(statement).to_arrow_table().to_pylist()

    def rows(self, table: str, condition: str = "true") -> list[Row]:
        return self.run(f"SELECT * FROM lake.{table} WHERE {condition}")

    def files(self, table: str, condition: str = "true") -> int:
        """The number of data files that the query requests from the bucket."""
        self.run("CALL truncate_duckdb_logs(); CALL enable_logging('HTTP')")
        self.rows(table, condition)
        self.run("CALL disable_logging()")
        return len(self.run("SELECT DISTINCT request.url FROM duckdb_logs_parsed('HTTP') WHERE request.url LIKE '%.parquet'"))


class Spark:
    """One session, in which the catalogue has the name `lake`."""

    def __init__(self, lake: Lake, folder: Path, at_end: ExitStack) -> None:
        catalogue = {"type": "rest", "io-impl": "org.apache.iceberg.aws.s3.S3FileIO", "cache-enabled": "false", **lake.properties}
        settings = {"ui.enabled": "false", "sql.shuffle.partitions": 1, "sql.session.timeZone": "UTC",
                    "sql.parquet.outputTimestampType": "TIMESTAMP_MICROS", "sql.catalog.lake": "org.apache.iceberg.spark.SparkCatalog",
                    "sql.extensions": "org.apache.iceberg.spark.extensions.IcebergSparkSessionExtensions",
                    **{f"sql.catalog.lake.{key}": value for key, value in catalogue.items()}}
        command = [*maven.java(folder, "spark-iceberg"), *maven.SPARK_OPENS, *(f"-Dspark.{key}={value}" for key, value in settings.items())]
        self.result = folder / "result"
        self.process = at_end.enter_context(subprocess.Popen([*command, "Statements"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, cwd=folder))
        at_end.callback(self.process.kill)

    def run(self, statement: str) -> list[Row]:
        self.process.stdin.write(base64.b64encode(statement.encode()) + b"\n")
        self.process.stdin.flush()
        if (answer := self.process.stdout.readline().decode().strip()) != "ok":
            raise RuntimeError(f"{answer or 'Spark has ended'}, in: {statement}")
        return pyarrow.parquet.read_table(self.result).to_pylist()

    def rows(self, table: str, condition: str = "true") -> list[Row]:
        return self.run(f"SELECT * FROM lake.{table} WHERE {condition}")


class SparkCatalog:
    """A further catalog in a session of Spark. Without a warehouse it is the lake's REST catalog, and with one it opens tables by their paths."""

    def __init__(self, spark: Spark, name: str, lake: Lake, warehouse: str | None = None) -> None:
        self.spark, self.name = spark, name
        properties = {"type": "hadoop", "warehouse": warehouse} if warehouse else {"type": "rest", **lake.properties}
        spark.run(f"SET spark.sql.catalog.{name}=org.apache.iceberg.spark.SparkCatalog")
        for key, value in {"cache-enabled": "false", **properties}.items():
            spark.run(f"SET `spark.sql.catalog.{name}.{key}`=`{value}`")

    def rows(self, table: str, condition: str = "true") -> list[Row]:
        return self.spark.run(f"SELECT * FROM {self.name}.{table} WHERE {condition}")
