"""Waits until the reports and copies of a seed equal the database's answers, and judges the warnings."""
import os
import re
import time
from collections import Counter
from decimal import ROUND_HALF_UP
from typing import Any, NamedTuple

from harness import LONG_PATIENCE_S, say
from pipelines.compare import differences, from_json
from pipelines.databases import Database, Row
from pipelines.migrations import Loss
from pipelines.plan import Plan
from pipelines.process import DefaultPlatform, Status
from pipelines.reports import Report

# The pause between two looks grows, because they slow a busy platform down.
PAUSE_S, PAUSE_MAX_S = 2, 10
# A check gives up early if neither a row nor a count has changed for so long. A killed member's session takes 45 s.
STILL_S = float(os.environ.get("STILL_S", "120"))
ROWS_SHOWN_MAX = 8
# An index of MySQL or MariaDB holds 3,072 bytes, and a character counts as four.
KEY_CHARACTERS_MAX = 768


class Target(NamedTuple):
    """A report, or the copy of a table. `name` is its table in the sink's database, and `query` gives the right rows."""

    name: str
    sink: str | None
    query: str
    keys: list[str]
    reads: set[tuple[str, str | None]]
    report: Report | None = None


def complaints_of(connector: dict[str, Any] | None) -> list[str]:
    """Its warnings, skipped records and failures."""
    if not connector:
        return []
    found = list(connector.get("warnings", []))
    for task in connector["tasks"]:
        found += [task["trace"]] if task["state"] == "FAILED" else []
        for name, value in task.get("details", {}).items():
            if value and ("warning" in name or name in ("skipped", "expired", "dropped")):
                found += [f"{name}: {it}" for it in (value if isinstance(value, list) else [value])]
    return found


def is_overflow(text: str) -> bool:
    """Whether it says that a result is NULL, and names the CAST that helps."""
    return "is NULL" in text and "CAST(" in text


def is_oversized_key(target: Target, text: str) -> bool:
    """Whether it says that a report on the large values has a key which MySQL cannot store."""
    found = re.search(r"varchar\((\d+)\)[^(]*Specified key was too long", text)
    return bool(found and int(found[1]) > KEY_CHARACTERS_MAX and target.report and ("orders", "body") in target.reads)


class Checker:
    def __init__(self, plan: Plan, platform: DefaultPlatform, shop: Database, copy: Database) -> None:
        self.plan, self.platform, self.shop, self.copy = plan, platform, shop, copy
        self.sources: list[str] = []
        self.targets: list[Target] = []
        self.failures: dict[str, list[str]] = {}
        # Counts and errors do not survive a kill, so they are collected before it. They go by a target's or source's name.
        self.complaints: dict[str, list[str]] = {}
        # The undeliverable change, once it has happened, and the keys of its rows.
        self.loss: Loss | None = None
        self.lost_keys: set[int] = set()
        # The targets that have differed only as far as the warning about that change says.
        self.excused: set[str] = set()

    def fail(self, name: str, lines: list[str]) -> None:
        self.failures.setdefault(name, lines)

    def expect(self, loss: Loss) -> None:
        """The change is about to happen."""
        self.loss, self.lost_keys = loss, {row["id"] for row in self.shop.rows(loss.keys)}

    def check(self) -> None:
        """The sources have sent all changes. Equality is final if two looks in a row find it, with the same counts and no lag."""
        targets = [it for it in self.targets if it.name not in self.failures]
        wanted = {it.name: self.shop.rows(it.query) for it in targets}
        began = moved = time.monotonic()
        earlier = None
        while True:
            status = self.platform.status(began)
            faults = {it.name: self.faults(it, wanted[it.name], status) for it in targets}
            state = faults, [self.counts(it, status) for it in targets]
            if state != earlier:
                earlier, moved = state, time.monotonic()
            elif not any(faults.values()) or time.monotonic() > moved + STILL_S:
                break
            if time.monotonic() > began + 2 * LONG_PATIENCE_S:
                break
            time.sleep(min(PAUSE_S + (time.monotonic() - began) / 10, PAUSE_MAX_S))
        say(f"seed {self.plan.seed}: {sum(map(bool, faults.values()))} of {len(faults)} results differ after {time.monotonic() - began:.0f} s")
        self.collect(status)
        for target in targets:
            if lines := faults[target.name]:
                more = [f"and {len(lines) - ROWS_SHOWN_MAX} more"] if len(lines) > ROWS_SHOWN_MAX else []
                self.fail(target.name, [*self.statements(target), *lines[:ROWS_SHOWN_MAX], *more, *self.complaints.get(target.name, [])])

    def statements(self, target: Target) -> list[str]:
        return [*(target.report.statements[-1:] if target.report else []), f"the database runs: {target.query}"]

    def counts(self, target: Target, status: Status) -> list[Any]:
        progress = status.queries.get(target.name, {}).get("progress") or {}
        details = [it.get("details", {}) for it in status.connectors.get(target.sink, {}).get("tasks", [])]
        return [progress.get(it) for it in ("rowsIn", "rowsOut", "lag")] + [[it.get("records"), it.get("lag")] for it in details]

    def faults(self, target: Target, wanted: list[Row], status: Status) -> list[str]:
        """The reasons why a target is not yet right."""
        report, loss, query = target.report, self.named_loss(target, status), status.queries.get(target.name, {})
        if report and (query.get("state") != "RUNNING" or query["progress"]["lag"] != 0):
            return [f"the query is {query.get('state')}, with {query.get('progress')} and the errors {query.get('queryErrors')}"]
        if loss and loss.changes_key and not report:
            self.excused.add(target.name)
            return []
        tasks = status.connectors.get(target.sink, {}).get("tasks")
        if any(it["state"] == "FAILED" and is_oversized_key(target, it["trace"]) for it in tasks or []):
            # The sink must stop instead of cutting the key off. SQL's result is still checked.
            self.excused.add(target.name)
            target = target._replace(sink=None)
        if target.sink and (not tasks or any(it["state"] != "RUNNING" or it.get("details", {}).get("lag") for it in tasks)):
            return [f"the sink has not caught up: {tasks}"]
        copied = self.copy.table(target.name) if target.sink else []
        if not report:
            lines = differences(copied, wanted, target.keys, {})
            if lines and loss:
                self.excused.add(target.name)
                lines = differences(self.without_loss(copied, loss), self.without_loss(wanted, loss), target.keys, {})
            return lines
        try:
            pulled = [{name: from_json(it) for name, it in row.items()} for row in self.platform.sql.table(target.name)]
        except AssertionError as error:
            return [str(error)]
        lines = []
        if report.is_stream:
            # A source repeats records after a kill. The sink must have each committed record of SQL once.
            in_sink, in_stream = (Counter(row["id"] for row in rows) for rows in (copied, pulled))
            lines = [f"the sink has {in_sink[key]} rows with id={key}, and the stream {count}" for key, count in in_stream.items() if in_sink[key] != count]
            copied, pulled = (list({row["id"]: row for row in rows}.values()) for rows in (copied, pulled))
        overflows = report.overflows if any(map(is_overflow, query.get("warnings", []))) else {}
        if wrong := differences(pulled, wanted, target.keys, overflows):
            if not loss:
                return [f"the pull query: {it}" for it in wrong]
            # The warning says that SQL's input is wrong. The sink must still have SQL's result.
            self.excused.add(target.name)
            wanted = pulled
        if name := report.rounded:
            wanted = [row | {name: row[name] and row[name].to_integral_value(ROUND_HALF_UP)} for row in wanted]
        return lines + [f"the sink: {it}" for it in differences(copied, wanted, target.keys, overflows) if target.sink]

    def named_loss(self, target: Target, status: Status) -> Loss | None:
        """The undeliverable change, if the target reads its table or column and its source has named it."""
        loss, source = self.loss, status.connectors.get(self.sources[-1 if target.report else 0])
        is_read = loss and ("orders", loss.column if target.report else None) in target.reads
        return loss if loss and is_read and any(map(loss.is_named_in, complaints_of(source))) else None

    def without_loss(self, rows: list[Row], loss: Loss) -> list[Row]:
        if loss.column:
            return [row | {loss.column: None} if row["id"] in self.lost_keys else row for row in rows]
        return [row for row in rows if row["id"] not in self.lost_keys]

    def collect(self, status: Status) -> None:
        """Notes all complaints that neither an overflow nor an undeliverable change explains."""
        found: dict[str, list[str]] = {}
        for source in self.sources:
            texts = complaints_of(status.connectors.get(source))
            # Some warnings come in advance. A source counts the change itself as dropped.
            named = [it for it in texts if self.plan.loss and self.plan.loss.is_named_in(it)]
            named += [it for it in texts if named and self.loss and it.startswith("dropped")]
            # PostgreSQL does not show whether a wider type had `USING`. That warning excuses no difference.
            steps = [step for life in self.plan.lives for part in life for step in part]
            widened = set(re.findall(r"ALTER TABLE (\w+) ALTER \w+ TYPE ", str([getattr(it, "statements", []) for it in steps])))
            named += [it for it in texts if "whether USING has changed values" in it and set(re.findall(r"public\.(\w+)", it)) <= widened]
            # A new key, or an update without a large value, needs all records of the topic.
            needs_all = self.loss and (self.loss.column or self.loss.changes_key)
            named += [it for it in texts if needs_all and re.search(r"ended the compaction of \S+\.orders,", it)]
            found[source] = [it for it in texts if it not in named and not self.plan.expects_rejection(it)]
        for target in self.targets:
            query, may_overflow = status.queries.get(target.name, {}), target.report and target.report.overflows
            may_stop = self.loss and self.loss.changes_key and not target.report and ("orders", None) in target.reads
            texts = complaints_of(status.connectors.get(target.sink))
            lines = found[target.name] = [it for it in texts if not (may_stop and "key" in it or is_oversized_key(target, it))]
            lines += [it for it in query.get("warnings", []) if not (may_overflow and is_overflow(it))]
            lines += [f"the query has {name} rows" for name in ("skipped", "late", "missed") if (query.get("progress") or {}).get(name)]
        for name, lines in found.items():
            self.complaints[name] = list(dict.fromkeys([*self.complaints.get(name, []), *lines]))

    def finish(self, log: list[Row]) -> None:
        """Judges the complaints, and the entries of the processing log."""
        for target in self.targets:
            entries = [str(it["message"]) for it in log if f"_{target.name.upper()}_" in it["logger"]]
            entries = [it for it in entries if not (target.report and target.report.overflows and "too large" in it)]
            if lines := self.complaints.get(target.name, []) + entries[:1]:
                self.fail(target.name, [*self.statements(target), *lines])
        for source in self.sources:
            if lines := self.complaints.get(source):
                self.fail(source, lines)
