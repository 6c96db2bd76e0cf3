"""A table in a directory, as PyIceberg reads it. It needs no worker."""
import json
import re
from pathlib import Path
from typing import Any, NamedTuple

from pyiceberg.expressions import AlwaysTrue
from pyiceberg.io.pyarrow import ArrowScan
from pyiceberg.table import FileScanTask, StaticTable


class Gap(NamedTuple):
    generation: int
    partition: int
    start: int
    end: int | None
    reason: str
    is_merged: bool = False
    is_accepted: bool = False

    def has(self, partition: int, offset: int) -> bool:
        return partition == self.partition and self.start <= offset and (self.end is None or offset < self.end)


class Row(NamedTuple):
    """`number` is the serial number in the value, so a tombstone has none."""

    serial: int
    generation: int
    partition: int
    offset: int
    key: bytes
    number: int | None


class Contents(NamedTuple):
    """`files` has the rows of each data file. The rows of a `damaged` file are those that it had before."""

    files: dict[Path, list[Row]]
    damaged: set[Path]
    gaps: list[Gap]

    def rows(self) -> list[Row]:
        return [row for path, rows in self.files.items() if path not in self.damaged for row in rows]

    def unreadable_rows(self) -> list[Row]:
        return [row for path in self.damaged for row in self.files[path]]


def number_in(row: dict[str, Any]) -> int | None:
    """A change event has it in `after`, or in `before` if it is a delete."""
    return (row.get("after") or row.get("before") or row).get("n")


def parse_row(row: dict[str, Any]) -> Row:
    kafka = row["_kafka"]
    [serial] = [int(it["value"]) for it in kafka["headers"] if it["key"] == "serial"]
    return Row(serial, kafka.get("generation") or 0, kafka["partition"], kafka["offset"], kafka["key"], number_in(row))


def parse_gaps(text: str | None) -> list[Gap]:
    return [Gap(**it) for it in json.loads(text)["gaps"]] if text else []


def path_of(location: str) -> Path:
    return Path(location.removeprefix("file://"))


class Table:
    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.damaged: set[Path] = set()
        # A data file never changes, so it is read once.
        self.rows: dict[Path, list[Row]] = {}
        self.newest: tuple[bytes, dict[Path, list[Row]], list[Gap]] = b"", {}, []

    def versions(self) -> list[Path]:
        """The metadata files, the oldest first."""
        return sorted(self.folder.glob("metadata/v*.metadata.json"), key=lambda it: int(re.findall(r"\d+", it.name)[0]))

    def read(self) -> Contents:
        for version in self.versions()[-1:]:
            if (text := version.read_bytes()) != self.newest[0]:
                table = StaticTable.from_metadata(str(version))
                files: dict[Path, list[Row]] = {}
                for task in table.scan().plan_files():
                    # A file that is listed twice gives its rows twice.
                    files.setdefault(path_of(task.file.file_path), []).extend(self.read_file(table, task))
                self.newest = text, files, parse_gaps(table.properties.get("headwater.gaps"))
        _, files, gaps = self.newest
        return Contents(files, self.damaged & set(files), gaps)

    def read_file(self, table: StaticTable, task: FileScanTask) -> list[Row]:
        if (path := path_of(task.file.file_path)) not in self.rows:
            rows = ArrowScan(table.metadata, table.io, table.schema(), AlwaysTrue()).to_table([task]).to_pylist()
            self.rows[path] = list(map(parse_row, rows))
        return self.rows[path]

    def scan(self) -> list[Row]:
        """A plain scan, which reads each file again."""
        return list(map(parse_row, StaticTable.from_metadata(str(self.versions()[-1])).scan().to_arrow().to_pylist()))
