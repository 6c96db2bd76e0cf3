"""The oracle: the records that the producer got acknowledged, and the rules that a table must meet. It does no I/O.

A broken rule raises an AssertionError if the sink may still repair it, and `Wrong` otherwise.
"""
from collections import Counter
from dataclasses import dataclass, field
from itertools import combinations
from typing import NamedTuple

from gaps.table import Contents, Gap, Row


class Wrong(Exception):
    """No later commit can correct this."""


class Record(NamedTuple):
    """A committed record. Later records have higher serial numbers. `kind` is value, delete, tombstone or misfit."""

    serial: int
    topic_id: str
    partition: int
    offset: int
    key: int
    kind: str

    def __repr__(self) -> str:
        return f"<{self.kind} {self.serial} of key {self.key} at {self.partition}:{self.offset}>"


@dataclass
class Log:
    """The topic from its creation or its restore on. `serials` include the records that retention or compaction has removed."""

    topic_id: str
    ends: list[int]
    serials: set[int] = field(default_factory=set)
    starts: list[int] = field(default_factory=list)
    # Compaction may have removed any offset before these.
    compacted_ends: list[int] = field(default_factory=list)
    # The sink has caught up with so many partitions since the last rollback.
    followed: int = 0

    def has_removed(self, partition: int, offset: int) -> bool:
        return any(partition < len(it) and offset < it[partition] for it in (self.starts, self.compacted_ends))


def key_bytes(key: int) -> bytes:
    return b'{"id":%d}' % key


class History:
    def __init__(self) -> None:
        self.records: dict[int, Record] = {}
        self.logs: list[Log] = []
        # The cluster lost these before the table knew of them, so no gap must name them.
        self.unknowable: set[int] = set()
        # Only these may lie in an accepted gap: the user has accepted them, or they are older than the table.
        self.accepted: set[int] = set()
        self.older_than_table: set[int] = set()
        # These were deleted with their topic, and no restore has followed.
        self.deleted: set[int] = set()
        # The sink was paused from before the write of these until their topic's deletion.
        self.deleted_unread: set[int] = set()
        # A source has sent all keys again after these. If the table lacks a part of that snapshot, they need not stand in for it.
        self.before_snapshot: set[int] = set()

    @property
    def log(self) -> Log:
        return self.logs[-1]

    def add(self, record: Record) -> None:
        self.records[record.serial] = record
        self.log.serials.add(record.serial)

    def begin(self, log: Log, table: Contents) -> None:
        """The topic was created or restored."""
        self.logs.append(log)
        log.followed = 0
        self.unknowable -= log.serials
        self.deleted_unread -= log.serials
        self.forgive(table)

    def forgive(self, table: Contents) -> None:
        """Finds the unknowable ones among the records that have left the cluster with their log.

        After a deletion, the table must report each partition that it has followed in that log. A restore leaves no such trace.
        """
        known = [self.records[it] for it in self.place(table)]
        for record in (it for it in self.records.values() if it.serial not in self.log.serials):
            near = [it for it in known if (it.topic_id, it.partition) == (record.topic_id, record.partition)]
            if record.serial in self.deleted:
                is_known = (any(record.serial in self.logs[self.first_log(it)].serials for it in near)
                            or any(record.serial in log.serials and record.partition < log.followed for log in self.logs))
            else:
                is_known = any(it.serial >= record.serial and self.share_log(it, record) for it in near)
            if not is_known:
                self.unknowable.add(record.serial)

    def first_log(self, record: Record) -> int:
        return next(place for place, log in enumerate(self.logs) if record.serial in log.serials)

    def share_log(self, one: Record, other: Record) -> bool:
        return any(one.serial in log.serials and other.serial in log.serials for log in self.logs)

    def precedes(self, older: Record, newer: Record) -> bool:
        """If a restore brings back a deleted topic, its records have no order with those of the topic between."""
        if older.serial >= newer.serial:
            return False
        born = self.first_log(newer)
        return older.serial in self.logs[born].serials or not any(older.serial in log.serials for log in self.logs[born:])

    def in_order(self, one: tuple[int, int], other: tuple[int, int]) -> bool:
        """Takes the serial numbers and generations of two records."""
        (older, first), (newer, second) = ((self.records[serial], generation) for serial, generation in sorted([one, other]))
        if older.topic_id != newer.topic_id:
            return first < second or (first > second and not self.precedes(older, newer))
        return older.partition != newer.partition or (first, older.offset) < (second, newer.offset) or not self.precedes(older, newer)

    def check_rows(self, rows: list[Row]) -> None:
        for serial, count in Counter(row.serial for row in rows).items():
            if count > 1 or serial not in self.records:
                raise Wrong(f"{self.records.get(serial, 'an aborted record')} has the rows {[it for it in rows if it.serial == serial]}")
        for row in rows:
            record = self.records[row.serial]
            number = None if record.kind == "tombstone" else record.serial
            if record.kind == "misfit" or row[2:] != (record.partition, record.offset, key_bytes(record.key), number):
                raise Wrong(f"{record} has become {row}")
        for one, other in combinations(rows, 2):
            if not self.in_order(one[:2], other[:2]):
                raise Wrong(f"the position does not grow between {one} and {other}")

    def place(self, table: Contents) -> dict[int, int]:
        """The generation of each record that has a row, or lies in a gap whose position fits between the rows."""
        placed = {row.serial: row.generation for row in table.rows() + table.unreadable_rows() if row.serial in self.records}
        for record in self.records.values():
            if record.serial not in placed and record.serial not in self.unknowable:
                generations = [gap.generation for gap in self.gaps_of(record, table, placed)]
                placed.update({record.serial: min(generations)} if generations else {})
        return placed

    def gaps_of(self, record: Record, table: Contents, placed: dict[int, int]) -> list[Gap]:
        return [gap for gap in table.gaps if gap.has(record.partition, record.offset)
                and all(self.in_order((record.serial, gap.generation), it) for it in placed.items() if it[0] != record.serial)]

    def missing(self, table: Contents) -> set[int]:
        return set(self.records) - {row.serial for row in table.rows()}

    def check(self, table: Contents, is_verified: bool) -> None:
        """Only a verify finds damaged files, so their rows need no gap before it."""
        self.check_rows(table.rows())
        placed, missing = self.place(table), self.missing(table)
        excused = self.unknowable | {row.serial for row in table.unreadable_rows() if not is_verified}
        gaps = {serial: [it for it in table.gaps if it.generation == placed.get(serial) and it.has(*self.records[serial][2:4])]
                for serial in sorted(missing - excused)}
        unreported = [self.records[serial] for serial, found in gaps.items() if not found]
        assert not unreported, f"{len(unreported)} records have no row and no gap, such as {unreported[:4]}; the gaps are {table.gaps}"
        for serial, found in gaps.items():
            assert any(not gap.is_accepted or self.may_be_accepted(serial, gap) for gap in found), \
                f"nobody has accepted the loss of {self.records[serial]} in {found}"
        for gap in table.gaps:
            self.check_gap(gap, table, missing)

    def may_be_accepted(self, serial: int, gap: Gap) -> bool:
        """A running task cannot know of the last records before a deletion."""
        return (serial in self.accepted or (serial in self.older_than_table and gap.reason != "dead_letter")
                or (gap.reason == "topic_deleted" and serial not in self.deleted_unread))

    def check_gap(self, gap: Gap, table: Contents, missing: set[int]) -> None:
        """A gap may include markers and aborted records, but only if they cannot be read, or lie beside missing records."""
        def is_explained_by(log: Log) -> bool:
            if gap.partition >= len(log.ends) or (gap.end or gap.start) > log.ends[gap.partition]:
                return False
            inside = {it for it in log.serials if gap.has(*self.records[it][2:4])}
            if gap.end is None:
                return any(it.topic_id != log.topic_id for it in self.logs)
            return inside <= missing and (bool(inside) or log.has_removed(gap.partition, gap.start) or log is not self.log)

        assert not gap.is_merged, f"{gap} is merged, although the table has only {len(table.gaps)} gaps"
        present = [row for row in table.rows() if row.generation == gap.generation and gap.has(row.partition, row.offset)]
        assert not present, f"{gap} includes the rows {present[:4]}"
        assert any(map(is_explained_by, self.logs)), f"{gap} is no range of missing offsets"

    def last_values(self, rows: list[Row]) -> dict[int, set[int | None]]:
        """The serial number of each key's last value, or None after a delete. Records without an order give a choice."""
        last: dict[int, set[int | None]] = {}
        records = [self.records[row.serial] for row in rows]
        for record in records:
            if not any(it.key == record.key and self.precedes(record, it) for it in records):
                last.setdefault(record.key, set()).add(record.serial if record.kind == "value" else None)
                last[record.key] |= {None} if record.serial in self.before_snapshot else set()
        return last
