"""Spark reads the sink's tables beside PyIceberg and DuckDB, maintains them while the sink writes, and runs the manual's SQL.

The cases share their tables. HEADWATER_PLATFORM and HEADWATER_CLI name the programs.
"""
import re
from collections import Counter
from contextlib import ExitStack
from datetime import UTC, datetime
from functools import cache
from pathlib import Path

import psycopg

from consumers import Records
from harness import AT_END, LONG_PATIENCE_S, case, equal, eventually, main
from lake import logins
from lake.current_rows import statement
from lake.feeds import CITIES
from lake.pipelines import Pipelines, same_rows
from lake.readers import DuckDb, Spark, SparkCatalog
from lake.replays import Replays
from lake.warehouse import WarehousePipelines, on_both, start_sites
from processes import Server

MANUAL = Path(__file__).resolve().parents[2] / "docs/services/iceberg.md"
CDC_TOPIC, CDC_TABLE = "shop.public.orders", "headwater.shop_public_orders__dd"
# Each batch of changes is followed by the MERGE. The first rows come with the snapshot.
CHANGES = [
    "INSERT INTO orders VALUES (100, 'Accra', 0.01)",
    """UPDATE orders SET total = total + 1 WHERE id % 2 = 0; UPDATE orders SET city = NULL WHERE id % 4 = 0; DELETE FROM orders WHERE id % 5 = 0;
       UPDATE orders SET id = id + 1000 WHERE id % 7 = 0; INSERT INTO orders VALUES (200, 'Gone', 1); DELETE FROM orders WHERE id = 200""",
    """INSERT INTO orders VALUES (5, 'Back', -5.55); DELETE FROM orders WHERE id = 1; INSERT INTO orders VALUES (1, 'Again', 1);
       UPDATE orders SET id = id - 1000 WHERE id > 1020""",
]


@cache
def pipelines() -> Pipelines:
    return Pipelines(AT_END)


@cache
def started() -> tuple[Pipelines, Spark]:
    it = pipelines()
    spark = Spark(it.lake, it.folder, AT_END)
    it.readers.append(spark)
    it.start()
    return it, spark


@cache
def sites() -> list[WarehousePipelines]:
    return start_sites(AT_END, pipelines().lake.s3)


def blocks(heading: str, language: str) -> list[str]:
    """The examples in a section of the manual."""
    section = MANUAL.read_text().partition(f"\n## {heading}\n")[2].partition("\n## ")[0]
    found = re.findall(rf"^```{language}\n(.*?);?\n```$", section, re.MULTILINE | re.DOTALL)
    assert found, f"the section {heading} has no block of {language}"
    return found


def expire(spark: Spark, table: str) -> None:
    """Leaves only the newest snapshot, and deletes the files that it does not need."""
    spark.run(f"CALL lake.system.expire_snapshots(table => 'lake.{table}', older_than => TIMESTAMP '{datetime.now(UTC)}', retain_last => 1)")


@case
def three_readers_agree_after_schema_changes_and_kills() -> None:
    it, _ = started()
    it.settle()
    it.evolve()
    it.write(has_misfits=True)
    it.kill(*it.workers, it.lake.catalogue)
    it.settle()
    it.check_types()
    it.compare(it.plain, f"city = '{CITIES[1]}'", lambda row: row["city"] == CITIES[1])
    last = it.plain.rows()[-1]["id"]
    it.compare(it.plain, f"id = {last}", lambda row: row["id"] == last)


@case
def spark_compacts_and_expires_while_the_sink_writes() -> None:
    it, spark = started()
    for feed in (it.avro, it.plain):
        # The sink commits every second here, and Spark gives up after four conflicts.
        spark.run(f"ALTER TABLE lake.{feed.table} SET TBLPROPERTIES ('commit.retry.num-retries' = '30', 'commit.retry.max-wait-ms' = '500')")
        with it.writing(pause_s=1, transactions=30):
            [done] = spark.run(f"CALL lake.system.rewrite_data_files(table => 'lake.{feed.table}', options => map('rewrite-all', 'true'))")
            assert done["rewritten_data_files_count"] > done["added_data_files_count"] > 0, f"the compaction of {feed.table}: {done}"
            expire(spark, feed.table)
    it.settle()


@case
def the_sink_resumes_when_all_its_snapshots_have_expired() -> None:
    it, spark = started()
    table = it.json.table
    spark.run(f"CALL lake.system.rewrite_data_files(table => 'lake.{table}', options => map('rewrite-all', 'true'))")
    spark.run(f"CALL lake.system.rewrite_manifests('lake.{table}')")
    expire(spark, table)
    equal([snapshot.summary.operation.value for snapshot in it.pyiceberg.table(table).snapshots()], ["replace"], "the snapshots")
    for worker in it.workers:
        worker.kill()
    # Now only the table knows the offsets. The broker refuses this until the killed members have left the group.
    eventually(lambda: it.command_line("group", "delete", f"connect-iceberg-{it.json.topic}"), LONG_PATIENCE_S)
    for worker in it.workers:
        worker.start()
    it.write()
    it.settle()


@case
def a_replay_finds_the_rows_in_files_that_spark_wrote() -> None:
    it, spark = started()
    replays = Replays(it)
    replays.fill()
    replays.set_mode(replays.feed.MODE)
    replays.replay("--keep")
    spark.run(f"CALL lake.system.rewrite_data_files(table => 'lake.{replays.feed.table}', options => map('rewrite-all', 'true'))")
    expire(spark, replays.feed.table)
    equal(replays.replay()["written"], 0, "the rows of a repeated replay")
    replays.compare(replays.feed.rows())


@case
def spark_reads_the_built_in_catalog_after_kills_and_merges() -> None:
    def prepare(it: WarehousePipelines) -> None:
        it.settle()
        it.evolve()
        it.kill_in_commit(it.avro)
        it.merge()

    (_, spark), (directory, bucket) = started(), sites()
    on_both(sites(), prepare)
    directory.readers += [SparkCatalog(spark, "on_disk", directory.lake), SparkCatalog(spark, "by_path", directory.lake, directory.lake.location)]
    bucket.readers.append(SparkCatalog(spark, "in_s3", bucket.lake))
    for it in sites():
        it.settle()


@case
def the_readers_of_the_manual_find_the_rows() -> None:
    (_, spark), (_, it) = started(), sites()
    SparkCatalog(spark, "manual", it.lake)
    it.settle()
    rows, uri = it.avro.rows(), it.lake.properties["uri"]

    def example(language: str) -> str:
        [text] = blocks("Reading a table", language)
        text = text.replace("http://127.0.0.1:8083/iceberg", uri).replace("headwater.orders", it.avro.table)
        assert uri in text, f"the example in {language} names another catalogue"
        return text

    # The session already has another catalog with the name `lake`.
    counts = spark.run(re.findall(r"-e '(.*)'", example("sh"))[0].replace("lake.", "manual."))
    equal(dict(tuple(row.values()) for row in counts), Counter(row["_kafka"]["partition"] for row in rows), "Spark's counts")
    # DuckDB has its extensions already.
    statements = re.sub(r"INSTALL \w+;", "", example("sql"))
    equal(DuckDb(it.lake).run(f"DETACH lake; {statements}"), [{"count_star()": len(rows)}], "DuckDB's count")
    printed, login = [], {key: value for key, value in it.pyiceberg.catalogue.properties.items() if key.startswith(("s3.", "client."))}
    program = example("python").replace("uri=", "**login, uri=")
    assert "login" in program, "the example must get the bucket's address and keys"
    exec(program, {"login": login, "print": printed.append})  # noqa: S102 (the text is our own manual's)
    same_rows(printed[0].to_pylist(), rows, "PyIceberg's table")


@case
def the_merge_of_the_manual_gives_the_rows_of_the_source() -> None:
    it, spark = started()
    (create, merge), records = blocks("The current rows of a keyed topic", "sql")[-2:], Records(it.broker.at, CDC_TOPIC)
    it.command_line("topic", "create", CDC_TOPIC, "-p", "1")
    it.configure(CDC_TOPIC, "value_schema_id_prefix")
    server = AT_END.enter_context(Server("postgres"))
    server.start()
    login = {"user": "postgres", "password": "headwater-test", "dbname": "postgres", "port": server.port}
    database = AT_END.enter_context(psycopg.connect(host="127.0.0.1", autocommit=True, row_factory=psycopg.rows.dict_row, **login))
    database.execute("""CREATE TABLE orders (id int PRIMARY KEY, city text, total numeric(10, 2) NOT NULL);
                        INSERT INTO orders SELECT n, 'City ' || n, n / 4.0 FROM generate_series(1, 50) n""")
    it.workers[0].put("shop", {
        "connector.class": "io.debezium.connector.postgresql.PostgresConnector", "database.hostname": "127.0.0.1", "topic.prefix": "shop",
        **{f"database.{key}": value for key, value in login.items()}, "value.converter": "io.confluent.connect.avro.AvroConverter"})
    it.arrived(CDC_TABLE, 50)
    current = eventually(lambda: statement(it.workers[0], CDC_TOPIC, f"lake.{CDC_TABLE}"), LONG_PATIENCE_S)
    spark.run(create.replace("STATEMENT", current))
    for number, changes in enumerate(CHANGES):
        # The topic has one partition, so all changes have arrived once the last one has.
        database.execute(f"{changes}; INSERT INTO orders VALUES ({-number}, 'end of batch {number}', 0)")
        it.wait(lambda end=b"end of batch %d" % number: equal(any(end in (record.value() or b"") for record in records.read()), True, end.decode()))
        it.arrived(CDC_TABLE, len(records.read()))
        spark.run(merge.replace("STATEMENT", current))
        rows = database.execute("SELECT * FROM orders").fetchall()
        for reader in it.readers:
            same_rows(reader.rows("headwater.current_orders"), rows, f"the orders in {type(reader).__name__}")


@case
def spark_logs_in_and_needs_only_read_on_the_topic() -> None:
    with ExitStack() as at_end:
        logins.start(at_end)
        logins.check_spark(started()[1])


if __name__ == "__main__":
    main()
