"""Topics become Iceberg tables. PyIceberg and DuckDB must read the same rows as a read_committed consumer.

Each write also has an aborted transaction, tombstones and headers. The cases share their tables.
HEADWATER_PLATFORM and HEADWATER_CLI name the programs.
"""
import json
from collections.abc import Callable
from functools import cache

from confluent_kafka import TopicPartition

from consumers import consumer
from harness import AT_END, LONG_PATIENCE_S, case, equal, main
from lake.feeds import CITIES, EPOCH, PARTITIONS, Feed
from lake.pipelines import Pipelines
from lake.readers import Row
from lake.replays import Replays


@cache
def pipelines() -> Pipelines:
    return Pipelines(AT_END)


@cache
def started() -> Pipelines:
    pipelines().start()
    return pipelines()


@case
def each_mode_and_a_connector_backfill_a_table() -> None:
    it = started()
    it.settle()
    it.check_types()
    for feed, transforms in [(it.bytes, ["hour"]), (it.json, []), (it.plain, ["identity", "day", "bucket[2]"])]:
        equal([str(field.transform) for field in it.pyiceberg.table(feed.table).spec().fields], transforms, f"the partitions of {feed.table}")


@case
def new_fields_become_columns_and_types_widen() -> None:
    it = started()
    it.evolve()
    it.settle()
    it.check_types()


@case
def misfits_become_dead_letters_with_a_reason() -> None:
    it = started()
    it.write(has_misfits=True)
    it.settle()
    for feed in (it.json, it.avro, it.plain):
        it.wait(lambda feed=feed: equal({letter.value() for letter in feed.dead_letters.read()}, feed.rejected(), feed.dead_letters.topic))
        for letter in feed.dead_letters.read():
            assert dict(letter.headers() or []).get("__connect.errors.exception.message"), f"{letter.value()!r} has no reason"


@case
def readers_skip_files_by_bounds_and_partitions() -> None:
    it = started()
    it.write()
    it.settle()

    def skips(feed: Feed, condition: str, test: Callable[[Row], bool]) -> None:
        it.compare(feed, condition, test)
        for reader in (it.pyiceberg, it.duckdb):
            read, total = reader.files(feed.table, condition), it.pyiceberg.files(feed.table)
            assert 0 < read < total, f"{type(reader).__name__} reads {read} of {total} files of {feed.table} where {condition}"

    # The least and the greatest value are bounds, so a bound that is too tight hides their rows.
    for feed, column, literal in [(it.json, "id", "{}"), (it.avro, "id", "{}"), (it.avro, "total", "{}"), (it.avro, "due", "'{}'")]:
        values = [row[column] for row in feed.rows() if column in row]
        for value in (min(values), max(values)):
            skips(feed, f"{column} = {literal.format(value)}", lambda row, column=column, value=value: row.get(column) == value)
    it.compare(it.avro, f"city = '{CITIES[1]}'", lambda row: row.get("city") == CITIES[1])
    skips(it.plain, f"city = '{CITIES[1]}'", lambda row: row["city"] == CITIES[1])
    skips(it.plain, "city IS NULL", lambda row: row["city"] is None)
    skips(it.plain, f"placed < '{EPOCH.isoformat()}'", lambda row: row["placed"] < EPOCH)
    # A row in the wrong bucket is not found.
    ids = [row["id"] for row in it.plain.rows()]
    for wanted in ids[:2] + ids[-2:]:
        skips(it.plain, f"id = {wanted}", lambda row, wanted=wanted: row["id"] == wanted)


@case
def each_record_comes_once_after_kills_of_workers() -> None:
    it = started()
    for victims in (it.workers[:1], it.workers):
        it.kill(*victims)
        it.settle()


@case
def each_record_comes_once_after_a_kill_of_the_catalogue() -> None:
    it = started()
    it.kill(it.lake.catalogue)
    it.settle()


@case
def the_setting_stops_the_sink_and_resumes_it() -> None:
    it = started()
    name = f"iceberg-{it.json.topic}"
    assert name in it.workers[0].call("GET /connectors"), f"there is no connector {name}"
    it.configure(it.json.topic, "disabled")
    it.wait(lambda: equal(name in it.workers[0].call("GET /connectors"), False, f"the connector {name} exists"))
    it.compare(it.json)
    it.write()
    it.configure(it.json.topic, it.json.MODE)
    it.settle()


@case
def the_group_has_no_lag_once_the_table_has_none() -> None:
    it = started()
    group = consumer(it.broker.at, f"connect-iceberg-{it.bytes.topic}")
    last = {message.partition(): message.offset() for message in it.bytes.messages()}

    def check() -> None:
        for found in group.committed([TopicPartition(it.bytes.topic, number) for number in range(PARTITIONS)], LONG_PATIENCE_S):
            assert found.offset > last[found.partition], f"the group is at {found}, and the last record at {last[found.partition]}"

    it.wait(check)
    group.close()


@case
def the_command_line_shows_rows_lag_and_dead_letters() -> None:
    it = started()

    def check() -> None:
        shown = json.loads(it.iceberg("status", "-o", "json"))
        equal({row["topic"]: (row["table"], row["state"], row["rows"], row["lag"], bool(row["dead_letters"])) for row in shown},
              {feed.topic: (feed.table, "RUNNING", len(feed.rows()), 0, bool(feed.rejected())) for feed in (it.bytes, it.json, it.avro)})

    it.wait(check)


@case
def a_replay_makes_one_row_of_each_dead_letter() -> None:
    replays = Replays(started())
    replays.fill()
    replays.in_any_order(seed=2)


if __name__ == "__main__":
    main()
