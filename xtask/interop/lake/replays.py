"""Dead letters and their replay, with any catalog.

The topic has JSON. While its mode expects a schema id, each value is a dead letter. With the right mode it can become a row.
"""
import json
import random
import subprocess
from contextlib import suppress
from typing import Any

from confluent_kafka import Producer

from harness import LONG_PATIENCE_S, contains, equal, say
from lake.feeds import MISFIT, Json
from lake.pipelines import Pipelines, same_rows
from lake.readers import Row
from processes import CLI

WRONG_MODE = "value_schema_id_prefix"
# A dead letter with a larger value is written without it.
LETTER_BYTES_MAX = 50_000
# This many large dead letters need two batches.
LARGE_LETTERS = 9


class Replayed(Json):
    """It gives the topic a name of its own."""


class Replays:
    def __init__(self, site: Pipelines) -> None:
        self.site, self.feed = site, site.feed(Replayed)
        self.topic, self.dead = self.feed.topic, self.feed.dead_letters.topic
        self.producer = Producer({"bootstrap.servers": site.broker.at, "log_level": 0})
        site.command_line("topic", "create", self.dead, "-p", "1", "--config", f"max.message.bytes={LETTER_BYTES_MAX}")

    def start(self, *words: str) -> subprocess.Popen[str]:
        command = [CLI, "-b", self.site.broker.at, *words, "-o", "json"]
        return subprocess.Popen(command, stdout=subprocess.PIPE, text=True)

    def start_replay(self, *flags: str) -> subprocess.Popen[str]:
        return self.start("iceberg", "replay", self.topic, "--connect", f"127.0.0.1:{self.site.workers[-1].port}", *flags)

    def replay(self, *flags: str, failed: int = 0) -> dict[str, Any]:
        """Repeats the command while it meets a conflict or a rebalance."""
        report = {}

        def check() -> None:
            process = self.start_replay(*flags)
            report.update({"failed": None} | json.loads(process.communicate()[0] or "{}"))
            # A rebalance may have written a dead letter twice.
            places = {(it["partition"], it["offset"]) for it in report.get("failures", [])}
            equal((report["failed"] and len(places), process.returncode), (failed, int(failed > 0)), str(report))

        self.site.wait(check)
        return report

    def expect_warning(self, is_wanted: bool) -> None:
        def check() -> None:
            findings = json.loads(self.start("cluster", "health").communicate()[0] or "{}").get("findings", [])
            found = [it["severity"] for it in findings if it["kind"] == "iceberg_dead_letters" and self.topic in it["subjects"]]
            equal(found, ["warning"] * is_wanted, "the health's finding")

        self.site.wait(check)

    def call(self, method: str, path: str) -> Any:
        return self.site.workers[0].call(f"{method} /connectors/iceberg-{self.topic}/{path}")

    def stop(self) -> None:
        def check() -> None:
            status = self.start("iceberg", "status", self.topic, "--connect", f"127.0.0.1:{self.site.workers[0].port}").communicate()[0]
            equal([(it["state"], it["is_served"]) for it in json.loads(status or "[]")], [("STOPPED", False)], self.topic)

        self.call("PUT", "stop")
        self.site.wait(check)

    def set_mode(self, mode: str) -> None:
        """Stops the tasks in between, so that none reads a later record in the old mode."""
        self.site.configure(self.topic, mode)
        self.site.wait(lambda: equal("Avro" in self.call("GET", "config")["value.converter"], mode == WRONG_MODE))
        self.stop()
        self.call("PUT", "resume")

    def rebuild(self) -> None:
        """The sink then writes the rows of the dead letters itself."""
        self.stop()
        self.site.drop(self.feed.table)
        self.call("DELETE", "offsets")
        self.start_replay("--keep").communicate()
        self.call("PUT", "resume")

    def send(self, value: bytes, **more: Any) -> None:
        self.producer.produce(self.topic, value, partition=0, **more)
        self.feed.committed += 1

    def send_large(self) -> None:
        self.send(json.dumps({"note": random.Random(0).randbytes(2 * LETTER_BYTES_MAX).hex()}).encode(), key=b"k" * 2000, headers=[("a", b"b")])

    def write(self, count: int = 6) -> None:
        """Returns when the sink has passed the records. None is a tombstone, which any mode accepts."""
        for _ in range(count):
            self.feed.committed += self.feed.produce(self.producer, 13 * next(self.site.numbers), False)
        equal(self.producer.flush(LONG_PATIENCE_S), 0, "unsent records")
        self.site.wait(lambda: equal(json.loads(self.site.iceberg("status", self.topic, "-o", "json"))[0]["lag"], 0, "the lag"))

    def add_letter(self, value: bytes | None, **more: Any) -> None:
        self.producer.produce(self.dead, value, **more)
        equal(self.producer.flush(LONG_PATIENCE_S), 0, "unsent records")

    def compare(self, wanted: list[Row]) -> None:
        self.site.wait(lambda: same_rows(self.site.pyiceberg.rows(self.feed.table), wanted, self.feed.table))

    def fill(self) -> None:
        """Creates the table with a replay, and leaves further dead letters."""
        self.set_mode(WRONG_MODE)
        self.write()
        self.set_mode(self.feed.MODE)
        self.replay("--keep")
        self.compare(self.feed.rows())
        self.set_mode(WRONG_MODE)
        for _ in range(LARGE_LETTERS):
            self.send_large()
        self.send(b'{"new": 1}', timestamp=1234, headers=[("__connect.errors.topic", b"other"), ("__connect.errors.omitted.value.bytes", b"1")])
        self.write()
        self.expect_warning(True)

    def in_any_order(self, seed: int) -> None:
        def twice_at_once() -> None:
            for process in [self.start_replay("--keep") for _ in range(2)]:
                process.communicate()

        def killed() -> None:
            with self.start_replay("--keep") as process:
                with suppress(subprocess.TimeoutExpired):
                    process.wait(draw.random() / 2)
                process.kill()

        def repeated_letters() -> None:
            for it in list(self.feed.dead_letters.read())[-8:]:
                self.add_letter(it.value(), key=it.key(), headers=it.headers(), timestamp=it.timestamp()[1])

        self.set_mode(self.feed.MODE)
        draw, operations = random.Random(seed), [twice_at_once, killed, repeated_letters, self.write] * 2
        for operation in draw.sample(operations, len(operations)):
            say(f"replays with seed {seed}: {operation.__name__}")
            operation()
        self.replay("--keep")
        equal(self.replay("--keep")["written"], 0, "the rows of a repeated replay")
        self.compare(self.feed.rows())
        self.rebuild()
        equal(self.replay()["written"], 0, "the rows of a replay after a rebuild")
        self.compare(self.feed.rows())
        self.expect_warning(False)

    def with_failures(self) -> None:
        """Ends the topic's table."""
        def reasons(*flags: str, failed: int) -> str:
            return " ".join(it["reason"] for it in self.replay(*flags, failed=failed)["failures"])

        before = self.feed.rows()
        self.set_mode(WRONG_MODE)
        self.send(b"{" + MISFIT)
        self.send_large()
        self.write(1)
        for offset in (0, 10**9):
            place = {"topic": self.topic, "partition": "0", "offset": str(offset)}
            self.add_letter(b'{"id": -1}', headers=[(f"__connect.errors.{name}", value) for name, value in place.items()])
        self.add_letter(None)
        contains(reasons(failed=5), "the topic has another record", "name no record")
        wanted = [row for row in self.feed.rows() if row in before or "note" not in row]
        self.site.command_line("topic", "delete-records", self.topic, "--execute")
        self.set_mode(self.feed.MODE)
        contains(reasons(failed=5), "--trust-dead-letters")
        self.compare(before)
        contains(reasons("--trust-dead-letters", failed=4), "lacks its value", "the table has another record")
        self.compare(wanted)
        self.expect_warning(True)
        self.site.command_line("topic", "delete-records", self.dead, "--execute")
        self.expect_warning(False)
        self.site.configure(self.topic, "disabled")
