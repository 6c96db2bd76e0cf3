"""The operations that a seed draws, and the checks between them."""
import itertools
import json
import threading
import time
from collections import Counter
from copy import deepcopy
from functools import cache
from pathlib import Path
from random import Random
from typing import Any

import duckdb
from confluent_kafka import KafkaError, Message, Producer, TopicPartition
from confluent_kafka.admin import NewPartitions, NewTopic

from gaps.history import History, Log, Record, Wrong, key_bytes
from gaps.node import DEAD_LETTERS, PATIENCE_S, TOPIC, SeedPlatform, results, wait
from gaps.table import Contents, Gap, Table, number_in, path_of
from harness import equal
from lake.readers import open_duckdb

STEPS, KEYS, PARTITIONS_MAX = 14, 12, 4
# The weights of the operations. Half of all steps begin with a write.
OPERATIONS = {"pause": 5, "check": 5, "kill": 2, "retention": 3, "compaction": 3, "recreate": 2, "add_partition": 1, "back_up": 1, "restore": 2,
              "wrong_mode": 2, "replay": 2, "dismiss": 1, "roll_back": 3, "damage": 2, "verify": 1, "fill": 2, "accept": 2, "interrupt": 1}
MODE = "headwater.iceberg.mode"
# With the wrong mode each value is a dead letter, which a replay with the right one can write.
RIGHT_MODE, WRONG_MODE = "value_json", "value_schema_id_prefix"
NEVER_MS = 10**12
DUCKDB_LOCK = threading.Lock()


@cache
def database() -> duckdb.DuckDBPyConnection:
    return open_duckdb()


class Scenario:
    def __init__(self, seed: int, folder: Path, name: str) -> None:
        self.seed, self.draw = seed, Random(seed)
        self.is_cdc, self.is_tiered = self.draw.random() < 0.4, self.draw.random() < 0.2
        self.is_compacted = not self.is_tiered and self.draw.random() < 0.7
        self.settings: dict[str, object] = {"headwater.iceberg.target.lag.ms": 1000, "retention.ms": -1}
        if self.is_compacted:
            self.settings |= {"cleanup.policy": "compact,delete", "min.compaction.lag.ms": NEVER_MS}
        if self.is_tiered:
            self.settings |= {"remote.storage.enable": "true"}
        if self.draw.random() < 0.3:
            # Each data file then has only some of a range's offsets.
            self.settings |= {"headwater.iceberg.partition.spec": "bucket(_kafka.offset, 3)"}
        self.node, self.table, self.history = SeedPlatform(folder, name, self.is_tiered), Table(folder / "lake/headwater" / TOPIC), History()
        self.serials, self.began = itertools.count(), time.monotonic()
        self.steps: list[str] = []
        self.reasons: set[str] = set()
        self.backup: Log | None = None
        self.is_restored = self.is_verified = False
        # While the sink is paused, this has the records that were written since.
        self.unread: set[int] | None = None

    def note(self, text: str) -> None:
        self.steps.append(f"{time.monotonic() - self.began:5.1f} {text}")

    def play(self) -> None:
        self.note(f"cdc: {self.is_cdc}, {self.settings}")
        self.node.serving()
        self.create(self.draw.choice([RIGHT_MODE] * 4 + ["disabled"]))
        self.write()
        if self.draw.random() < 0.7:
            self.check()
        for step, name in enumerate(self.draw.choices(list(OPERATIONS), list(OPERATIONS.values()), k=STEPS)):
            # An operation's draws depend on the table's state, so each step has its own sequence.
            self.draw = Random(f"{self.seed} {step}")
            if self.draw.random() < 0.5:
                self.write()
            self.note(name)
            getattr(self, name)()
            # The next operation strikes at some moment of the sink's work.
            time.sleep(self.draw.choice([0, 0, 0.3, 1]))
        self.note("the end")
        self.check()
        self.write()
        self.verify()
        self.fill()
        self.accept()
        equal(sorted(self.table.scan()), sorted(self.table.read().rows()), "the rows of a whole scan")

    def observe(self) -> Contents:
        """Call it before an operation removes records."""
        table = self.table.read()
        if not table.files:
            self.history.older_than_table |= set(self.history.records)
        return table

    # The topic.

    def create(self, mode: str) -> None:
        topic = NewTopic(TOPIC, self.draw.randint(1, 3), config={key: str(it) for key, it in {**self.settings, MODE: mode}.items()})
        table = self.observe()
        wait(lambda: results(self.node.admin.create_topics([topic])))
        found = self.node.describe()
        self.history.begin(Log(found.topic_id, found.ends), table)
        self.note(f"  created with {len(found.ends)} partitions and the mode {mode}")

    def value(self, serial: int, key: int, kind: str, op: str) -> bytes | None:
        row = {"id": key, "n": serial}
        event = {"before": row, "after": None, "op": "d"} if kind == "delete" else {"before": None, "after": row, "op": op}
        value = {**event, "source": {"connector": "postgresql", "table": TOPIC}, "ts_ms": serial} if self.is_cdc else row
        return {"tombstone": None, "misfit": b"{misfit"}.get(kind, json.dumps(value).encode())

    def draw_changes(self) -> list[tuple[int, str]]:
        """Gives keys and kinds. As with Debezium, a delete precedes each tombstone of a CDC topic."""
        kinds = self.draw.choices(["value", "tombstone", "misfit"], [8, 2, self.draw.choice([0, 0, 2])], k=self.draw.randint(1, 12))
        keys = [self.draw.randrange(KEYS) for _ in kinds]
        return [(key, it) for key, kind in zip(keys, kinds) for it in ["delete"] * (self.is_cdc and kind == "tombstone") + [kind]]

    def write(self, changes: list[tuple[int, str]] | None = None, op: str = "u") -> None:
        """Writes plain records or transactions. A key's partition depends on their count, as with any partitioner."""
        log, sent, errors = self.history.log, [], []
        fates = ["plain"] if changes else self.draw.choice([["plain"], ["plain"], ["commit"], ["commit", "abort"], ["abort", "commit", "abort"]])
        producer = Producer({**self.node.client, "enable.idempotence": True, "retry.backoff.ms": 20,
                             **({} if fates == ["plain"] else {"transactional.id": "writer"})})

        def send(key: int, kind: str, fate: str) -> None:
            def acknowledge(error: KafkaError | None, message: Message) -> None:
                if error:
                    errors.append(error)
                elif fate != "abort":
                    sent.append(Record(serial, log.topic_id, message.partition(), message.offset(), key, kind))

            serial = next(self.serials)
            producer.produce(TOPIC, self.value(serial, key, kind, op), key_bytes(key), key % len(log.ends), acknowledge,
                             headers={"serial": str(serial)})

        if fates != ["plain"]:
            producer.init_transactions(PATIENCE_S)
        for fate in fates:
            if fate != "plain":
                producer.begin_transaction()
            for key, kind in changes or self.draw_changes():
                send(key, kind, fate)
            equal((producer.flush(PATIENCE_S), errors), (0, []), "unsent records")
            if fate != "plain":
                (producer.commit_transaction if fate == "commit" else producer.abort_transaction)(PATIENCE_S)
        for record in sorted(sent):
            self.history.add(record)
        if self.unread is not None:
            self.unread |= {it.serial for it in sent}
        self.measure()
        misfits = [it for it in sent if it.kind == "misfit"]
        self.note(f"write {'+'.join(fates)}: {min(sent).serial} to {max(sent).serial}, up to {log.ends}" + f", with {misfits}" * bool(misfits))

    def measure(self) -> None:
        _, self.history.log.starts, self.history.log.ends = self.node.describe()

    def add_partition(self) -> None:
        if (count := len(self.history.log.ends) + 1) <= PARTITIONS_MAX:
            results(self.node.admin.create_partitions([NewPartitions(TOPIC, count)]))
            wait(lambda: equal(len(self.node.describe().ends), count, "the partitions"))
            self.measure()

    def retention(self) -> None:
        self.observe()
        self.measure()
        log = self.history.log
        if self.draw.random() < 0.5:
            cuts = [TopicPartition(TOPIC, number, self.draw.randint(*bounds)) for number, bounds in enumerate(zip(log.starts, log.ends))]
            results(self.node.admin.delete_records(cuts))
        else:
            self.node.configure({"retention.ms": 1})
            wait(lambda: equal(*self.node.describe()[1:], "the log starts"))
            self.node.configure({"retention.ms": -1})
        self.measure()
        self.note(f"  the log starts at {log.starts}")

    def compaction(self) -> None:
        def check() -> set[int]:
            self.node.ask("log", "compact", TOPIC, f"--metrics={self.node.metrics}")
            left = self.node.serials()
            places = Counter((self.history.records[it].partition, self.history.records[it].key) for it in left)
            assert max(places.values(), default=1) == 1, "the topic is not compacted"
            return left

        if self.is_compacted:
            self.observe()
            self.node.configure({"min.compaction.lag.ms": 0, "delete.retention.ms": self.draw.choice([0, NEVER_MS])})
            self.note(f"  it leaves {sorted(wait(check))}")
            self.node.configure({"min.compaction.lag.ms": NEVER_MS, "delete.retention.ms": NEVER_MS})
            self.measure()
            self.history.log.compacted_ends = self.history.log.ends

    def recreate(self) -> None:
        self.observe()
        self.measure()
        self.history.deleted |= self.history.log.serials
        self.history.deleted_unread |= self.unread or set()
        self.unread = None
        results(self.node.admin.delete_topics([TOPIC]))
        time.sleep(self.draw.choice([0, 2]))
        self.create(RIGHT_MODE)
        if self.is_cdc and self.draw.random() < 0.5:
            self.history.before_snapshot |= set(self.history.records)
            self.write([(key, "value") for key in range(KEYS)], op="r")

    # The cluster.

    def restart(self) -> None:
        self.node.start()
        self.node.serving()

    def kill(self) -> None:
        self.node.kill()
        self.restart()

    def back_up(self) -> None:
        """A tiered topic is restored from its store instead."""
        if not self.is_tiered:
            self.measure()
            self.node.stop(verify=False)
            self.node.back_up()
            self.backup = deepcopy(self.history.log)
            self.restart()

    def restore(self) -> None:
        """The table is taken over at once, or when the status asks for it."""
        if not self.backup:
            self.back_up()
            self.write()
            time.sleep(self.draw.choice([0, 2]))
        self.measure()
        self.node.kill()
        table, self.unread, self.is_restored = self.observe(), None, True
        self.node.restore()
        self.restart()
        log = deepcopy(self.backup) or self.restore_from_store()
        self.history.deleted.clear()
        if not log:
            self.create(RIGHT_MODE)
            return
        self.history.begin(log, table)
        self.measure()
        self.note(f"  restored up to {log.ends}, with the serials up to {max(log.serials, default=None)}")
        if self.backup and self.draw.random() < 0.5:
            self.node.launch("iceberg", "take-over", TOPIC, "--execute", "--force").communicate()
            self.note("  asked for a take-over")

    def restore_from_store(self) -> Log | None:
        """The new cluster has the uploaded records. A transaction without its uploaded marker is lost."""
        self.node.ask("tier", "restore", "--take-over", "--force", "--execute")
        if not self.node.has_topic(TOPIC):
            return None
        topic_id, starts, ends = self.node.describe()
        former = next((log.serials for log in reversed(self.history.logs) if log.topic_id == topic_id), set())
        removed = {it for it in former if (record := self.history.records[it]).partition < len(starts) and record.offset < starts[record.partition]}
        return Log(topic_id, ends, removed | self.node.serials())

    # The sink.

    def hold(self, verb: str) -> None:
        def check() -> None:
            self.node.connector("PUT", verb)
            equal(set(self.node.task_states()), {"PAUSED" if verb == "pause" else "STOPPED"}, "the states")
            # A stopped task may commit until it leaves its group.
            assert verb == "pause" or not self.node.status()["is_served"], "the task still runs"

        self.node.configure({MODE: RIGHT_MODE})
        wait(check)
        self.unread = self.unread or set()

    def pause(self) -> None:
        if self.unread is None:
            self.hold(verb := self.draw.choice(["pause", "stop"]))
            self.note(f"  with `{verb}`")
        self.write()

    def wrong_mode(self) -> None:
        self.node.configure({MODE: WRONG_MODE})
        self.unread = None
        wait(lambda: equal("Avro" in self.node.connector("GET", "config")["value.converter"], True, "the wrong mode"))
        wait(lambda: self.node.connector("PUT", "resume"))
        self.write()
        wait(self.caught_up)

    def repair(self, error: str) -> None:
        if any(it.name in error for it in self.table.damaged):
            self.run_verify("--fill", "--execute")

    def running(self) -> dict[str, Any]:
        """After a restore, the user takes the table over. The status also asks for that if the search needs a damaged file."""
        status = self.node.status()
        if self.is_restored and (status["is_refused"] or f"take-over {TOPIC} --force" in (status["error"] or "")):
            self.note(f"  take-over: {self.node.ask('iceberg', 'take-over', TOPIC, '--execute', '--force')}")
        assert (status["state"], status["error"]) == ("RUNNING", None), f"the table is {status['state']}: {status['error']}"
        # A task counts as running while it starts, and may still be refused.
        assert status["is_served"], "no task reads the topic yet"
        return status

    def caught_up(self) -> dict[str, Any]:
        status = self.running()
        equal(status["lag"], 0, "the lag")
        return status

    def resume(self) -> None:
        def check() -> None:
            assert "Json" in self.node.connector("GET", "config")["value.converter"], "the connector has the wrong mode"
            self.node.connector("PUT", "resume")

        self.node.configure({MODE: RIGHT_MODE})
        self.unread = None
        wait(check)

    def replay(self) -> None:
        """A replay looks for its records in the table, so it refuses a damaged file until the user repairs that."""
        def attempt() -> dict[str, Any]:
            try:
                return self.node.ask("iceberg", "replay", TOPIC, *flags)
            except AssertionError as error:
                self.repair(str(error))
                raise

        self.resume()
        wait(self.caught_up)
        if self.node.has_topic(DEAD_LETTERS):
            flags = [it for it in ("--keep", "--trust-dead-letters") if self.draw.random() < 0.5]
            report = wait(attempt)
            self.note(f"  {flags}: {report['written']} written, {report['present']} present, {report['failed']} failed")

    def dismiss(self) -> None:
        if self.node.has_topic(DEAD_LETTERS):
            wait(lambda: self.node.ask("topic", "delete-records", DEAD_LETTERS, "--execute"))

    def interrupt(self) -> None:
        self.resume()
        wait(self.running)
        words = self.draw.choice([["replay", TOPIC], ["verify", TOPIC, "--fill", "--execute"]])
        self.note(f"  {words}")
        with self.node.launch("iceberg", *words) as command:
            time.sleep(self.draw.random())
            self.node.kill()
            command.kill()
        self.restart()

    # The table's files.

    def roll_back(self) -> None:
        """The manual's repair of a damaged metadata file."""
        self.hold("stop")
        if len(versions := self.table.versions()) > 1:
            versions[-1].unlink()
            (versions[-1].parent / "version-hint.text").unlink(missing_ok=True)
            self.note(f"  removed {versions[-1].name}")
            self.is_verified = False
            for log in self.history.logs:
                log.followed = 0
            self.history.forgive(self.observe())
        if self.draw.random() < 0.5:
            self.resume()

    def damage(self) -> None:
        table = self.table.read()
        if sound := sorted(set(table.files) - table.damaged, key=lambda it: table.files[it]):
            path, how = self.draw.choice(sound), self.draw.choice(["delete", "delete", "truncate", "flip"])
            data = bytearray(path.read_bytes())
            if how == "delete":
                path.unlink()
            else:
                data[place := self.draw.randrange(len(data))] ^= 0xFF
                path.write_bytes(data if how == "flip" else data[:place])
            self.table.damaged.add(path)
            self.is_verified = False
            self.note(f"  {how} {path.name} with {[row.serial for row in table.files[path]]}")

    def run_verify(self, *flags: str) -> dict[str, Any]:
        report = wait(lambda: self.node.ask("iceberg", "verify", TOPIC, *flags))
        self.note(f"  verify {list(flags)}: {report['filled']} filled, {report['fillable']} fillable, {len(report['damaged'])} damaged")
        self.is_verified = True
        return report

    def lacking(self) -> set[int]:
        """The records that the topic has and that could be rows, but are none. A loss that the user has accepted stays."""
        table = self.table.read()
        missing = self.history.missing(table) & self.node.serials()
        accepted = {it for it in missing & self.history.accepted if any(gap.is_accepted and gap.has(*self.history.records[it][2:4]) for gap in table.gaps)}
        return {it for it in missing - accepted if self.history.records[it].kind != "misfit"}

    def verify(self) -> None:
        self.check()
        damaged = self.table.read().damaged
        report = self.run_verify()
        equal({path_of(it["location"]) for it in report["damaged"]}, damaged, "the damaged files")
        self.check(report)

    def fill(self) -> None:
        """It runs while the sink is still catching up, or afterwards."""
        if self.draw.random() < 0.5 or not self.table.versions():
            self.check()
        self.resume()
        wait(self.running)
        self.run_verify("--fill", "--execute")
        self.check()
        equal((self.lacking(), self.table.read().damaged), (set(), set()), "the records and files that the fill has left")

    def accept(self) -> None:
        self.check()
        self.history.accepted |= self.history.missing(self.table.read())
        table = self.check(self.run_verify("--accept", "--execute"))
        equal(([it for it in table.gaps if not it.is_accepted], table.damaged), ([], set()), "the gaps and files that are left")

    # The checks.

    def check(self, report: dict[str, Any] | None = None) -> Contents:
        """Resumes the sink, and waits until the table, the status and the health agree with the history."""
        def attempt() -> tuple[Contents, dict[str, Any]]:
            status = self.caught_up()
            if not self.table.versions():
                # Gaps are stored in the table, and only a row creates it.
                self.write([(0, "tombstone")])
            self.measure()
            self.history.check(table := self.table.read(), self.is_verified)
            self.check_warnings(status, [it for it in table.gaps if not it.is_accepted])
            return table, status

        self.resume()
        table, status = wait(attempt)
        self.note(f"  checked: {len(table.rows())} rows, {[tuple(it) for it in table.gaps]}")
        self.reasons |= {it.reason for it in table.gaps}
        self.history.log.followed = len(self.history.log.ends)
        if report:
            equal({Gap(**it) for it in report["gaps"]}, set(table.gaps), "the gaps in the report")
        if (self.is_compacted or self.is_cdc) and not table.damaged:
            wait(lambda: self.check_current_rows(status, table))
        return table

    def check_warnings(self, status: dict[str, Any], gaps: list[Gap]) -> None:
        offsets: Counter[str] = Counter()
        for gap in gaps:
            offsets[gap.reason] += 0 if gap.end is None else gap.end - gap.start
        summary = status["gaps"]
        equal(summary and (summary["count"], summary["offsets"]), (len(gaps), dict(offsets)) if gaps else None, "the gaps in the status")
        kinds = [it["kind"] for it in self.node.ask("cluster", "health")["findings"]]
        # The warning of dead letters covers their gaps.
        reasons = set(offsets) - ({"dead_letter"} if "iceberg_dead_letters" in kinds else set())
        equal("iceberg_gaps" in kinds, bool(reasons), f"a warning of {gaps} among {kinds}")

    def check_current_rows(self, status: dict[str, Any], table: Contents) -> None:
        """With gaps too, the statement must give each key's last value among the table's rows."""
        wanted = self.history.last_values(table.rows())
        statement = status["current_rows"] or self.node.status()["current_rows"]
        if not statement and not self.is_compacted and not any(row.number is not None for row in table.rows()):
            return
        assert statement, "the status has no statement for the current rows"
        with DUCKDB_LOCK:
            numbers = [number_in(it) for it in database().execute(statement).to_arrow_table().to_pylist()]
        found = {self.history.records[it].key: it for it in numbers if it is not None}
        if len(found) != len(numbers) or any(found.get(key) not in values for key, values in wanted.items()):
            raise Wrong(f"the current rows are {numbers}, but the keys' last values are {wanted}: {statement}")
