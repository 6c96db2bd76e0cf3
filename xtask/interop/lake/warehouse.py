"""Tables of the built-in catalog, in a directory or a bucket, and kills that strike during commits and merges."""
import json
import re
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import cached_property
from typing import Any

import duckdb
from pyarrow import fs
from pyiceberg.table import StaticTable, Table

from harness import LONG_PATIENCE_S, equal, say
from lake.feeds import Avro, Bytes, Feed, Json
from lake.pipelines import Pipelines
from lake.readers import Lake, Row, s3_properties
from processes import Server, Worker, port_of, temporary_folder

# The age at which snapshots expire and unused files are removed.
AGE_MS = 5000
MERGE_BEGINS = "merging small files"
KILLS_MAX = 30
# A table commits each second, and each commit should add a file.
WRITE_PAUSE_S = 0.7


class Warehouse(Lake):
    """The catalog is the worker's. Readers of a directory get the bucket's keys too, so that none looks for others."""

    def __init__(self, s3: Server, location: str, port: int) -> None:
        self.s3, self.location, self.is_bucket = s3, location, location.startswith("s3://")
        self.properties = {"uri": f"http://127.0.0.1:{port}/iceberg", **s3_properties(s3)}
        self.files = fs.LocalFileSystem() if not self.is_bucket else fs.S3FileSystem(
            access_key="connect", secret_key="connect-secret", region="us-east-1", endpoint_override=self.properties["s3.endpoint"])

    def settings(self) -> dict[str, object]:
        keys = {f"iceberg.catalog.{key}": value for key, value in s3_properties(self.s3).items() if self.is_bucket}
        return {"iceberg.warehouse": self.location, "iceberg.catalog.cleanup.min-age-ms": AGE_MS,
                "iceberg.tables.auto-create-props.history.expire.max-snapshot-age-ms": AGE_MS,
                "iceberg.tables.auto-create-props.history.expire.min-snapshots-to-keep": 1, **keys}

    def path(self, table: str) -> str:
        return f"{self.location}/{table.replace('.', '/')}"

    def names(self, table: str, directory: str, ending: str) -> set[str]:
        found = self.files.get_file_info(fs.FileSelector(f"{self.path(table).removeprefix('s3://')}/{directory}"))
        return {it.base_name for it in found if it.base_name.endswith(ending)}

    def data_files(self, table: str) -> set[str]:
        return self.names(table, "data", ".parquet")

    def open(self, path: str) -> Table:
        return StaticTable.from_metadata(path, {**s3_properties(self.s3), "s3.resolve-region": "false"})

    def newest(self, table: str) -> Table:
        """It needs no worker, and does not trust the version hint."""
        version = max(map(int, re.findall(r"\bv(\d+)\.", " ".join(self.names(table, "metadata", ".metadata.json")))))
        return self.open(f"{self.path(table)}/metadata/v{version}.metadata.json")


def live_files(table: Table) -> set[str]:
    return {it.file.file_path.rpartition("/")[2] for it in table.scan().plan_files()}


class WatchedWorker(Worker):
    """It is killed as soon as it logs `fatal_line`."""

    fatal_line: str | None = None

    def __init__(self, *arguments: Any, name: str) -> None:
        super().__init__(*arguments, name=name, on_line=self.note)

    def note(self, line: str) -> None:
        if self.fatal_line and self.fatal_line in line:
            self.process.kill()
            self.fatal_line = None
        sys.stderr.write(line)


class PyIcebergByPath:
    def __init__(self, lake: Warehouse) -> None:
        self.lake = lake

    def rows(self, table: str, condition: str = "true") -> list[Row]:
        return self.lake.open(self.lake.path(table)).scan(condition).to_arrow().to_pylist()


class PrintedStatement:
    """DuckDB with the statement from `headwater iceberg status`."""

    def __init__(self, site: Pipelines) -> None:
        self.site = site

    @cached_property
    def statements(self) -> dict[str, str]:
        found = {it["table"]: it["duckdb"] for it in json.loads(self.site.iceberg("status", "-o", "json"))}
        equal(re.findall(r"SELECT .*", self.site.iceberg("status")), list(found.values()), "the printed statements")
        return found

    def rows(self, table: str, condition: str = "true") -> list[Row]:
        return self.site.duckdb.run(f"{self.statements[table].removesuffix(';')} WHERE {condition}")


class WarehousePipelines(Pipelines):
    """One worker with the built-in catalog."""

    WORKERS = (WatchedWorker,)
    FEEDS = (Bytes, Json, Avro)
    TARGET_LAG_MS = 1000
    lake: Warehouse

    def __init__(self, at_end: ExitStack, s3: Server, location: str, name: str) -> None:
        super().__init__(at_end, Warehouse(s3, location, port_of(f"{name} worker 0")), name)
        self.readers += [PyIcebergByPath(self.lake), PrintedStatement(self)]
        [self.worker] = self.workers

    def start(self) -> None:
        self.write()
        for feed, spec in [(self.bytes, "bucket(_kafka.offset, 2)"), (self.json, ""), (self.avro, "day(placed)")]:
            self.configure(feed.topic, feed.MODE, f"partition.spec={spec}")

    def wait(self, check: Callable[[], object]) -> None:
        """Files are removed after seconds here, so a slow reader starts again."""
        def attempt() -> None:
            try:
                check()
            except (OSError, duckdb.IOException) as error:
                raise AssertionError(repr(error)) from error

        super().wait(attempt)

    def compare(self, feed: Feed, condition: str = "true", test: Callable[[Row], bool] = lambda _: True) -> None:
        self.wait(lambda: Pipelines.compare(self, feed, condition, test))

    def drop(self, table: str) -> None:
        self.lake.files.delete_dir(self.lake.path(table).removeprefix("s3://"))

    def restart(self) -> None:
        self.worker.kill()
        self.worker.start()
        self.worker.call("GET /health")

    def kill_in_commit(self, feed: Feed) -> None:
        """Kills the worker until it dies between an upload and its commit."""
        for _ in range(KILLS_MAX):
            self.arrived(feed.table, len(feed.rows()))
            before, end = self.lake.data_files(feed.table), time.monotonic() + LONG_PATIENCE_S
            self.write()
            while not (new := self.lake.data_files(feed.table) - before):
                assert time.monotonic() < end, f"{feed.table} gets no file"
                time.sleep(0.001)
            self.worker.kill()
            orphans = new - live_files(self.lake.newest(feed.table))
            say(f"the kill has left {len(orphans)} orphans in {self.lake.path(feed.table)}")
            self.restart()
            if orphans:
                return
        raise AssertionError(f"none of {KILLS_MAX} kills has hit a commit")

    def merge(self) -> None:
        """Writes until each table has been merged. The worker is killed when its first merge begins."""
        small: dict[str, set[str]] = {}
        self.wait(lambda: small.update({feed.table: live_files(self.pyiceberg.table(feed.table)) for feed in self.feeds}))
        self.worker.fatal_line, end = MERGE_BEGINS, time.monotonic() + 2 * LONG_PATIENCE_S
        while self.worker.fatal_line:
            assert time.monotonic() < end, "no merge begins"
            self.write()
            time.sleep(WRITE_PAUSE_S)
        self.restart()
        self.write()

        def check() -> None:
            for table, first in small.items():
                if first <= live_files(self.pyiceberg.table(table)):
                    self.write()
                    raise AssertionError(f"{table} is not merged")

        self.wait(check)


def start_sites(at_end: ExitStack, s3: Server) -> list[WarehousePipelines]:
    """One site with a directory whose name needs quoting, and one with a bucket."""
    locations = [f"{at_end.enter_context(temporary_folder())}/Jo's lake", "s3://lake/warehouse"]
    sites = [WarehousePipelines(at_end, s3, location, f"site {number}") for number, location in enumerate(locations, 1)]
    on_both(sites, WarehousePipelines.start)
    return sites


def on_both(sites: list[WarehousePipelines], work: Callable[[WarehousePipelines], None]) -> None:
    """The sites mostly wait for commits, so they run at the same time."""
    with ThreadPoolExecutor() as pool:
        list(pool.map(work, sites))
