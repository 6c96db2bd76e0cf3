"""The built-in catalog keeps tables in a directory and in a bucket. PyIceberg and DuckDB must read the same rows as a
read_committed consumer: through the REST catalog, by path, and with the statement that the command line prints.

The cases share their tables. HEADWATER_PLATFORM and HEADWATER_CLI name the programs.
"""
from contextlib import ExitStack
from functools import cache

from harness import AT_END, case, contains, equal, main
from lake import logins
from lake.replays import Replays
from lake.warehouse import WarehousePipelines, live_files, on_both, start_sites
from processes import Server

# The first snapshot of each table.
FIRST_SNAPSHOTS: set[int] = set()


@cache
def sites() -> list[WarehousePipelines]:
    s3 = AT_END.enter_context(Server("s3"))
    s3.start()
    return start_sites(AT_END, s3)


@case
def readers_log_in_and_need_only_read_on_the_topic() -> None:
    with ExitStack() as at_end:
        logins.start(at_end)
        logins.check_pyiceberg()
        logins.check_duckdb()
        logins.check_replay()


@case
def each_mode_backfills_a_table() -> None:
    def check(it: WarehousePipelines) -> None:
        it.settle()
        it.check_types()
        tables = [it.pyiceberg.table(feed.table) for feed in it.feeds]
        equal([[str(field.transform) for field in table.spec().fields] for table in tables], [["bucket[2]"], [], ["day"]], "the partitions")
        FIRST_SNAPSHOTS.update(table.metadata.current_snapshot_id for table in tables)

    on_both(sites(), check)


@case
def schema_changes_and_kills_in_commits_and_merges() -> None:
    def check(it: WarehousePipelines) -> None:
        it.evolve()
        it.write(has_misfits=True)
        it.kill_in_commit(it.avro)
        it.merge()
        it.settle()
        it.check_types()
        last = max(row.get("id", 0) for row in it.avro.rows())
        it.compare(it.avro, f"id = {last}", lambda row: row.get("id") == last)

    on_both(sites(), check)


@case
def each_dead_letter_becomes_one_row_or_stays() -> None:
    def check(it: WarehousePipelines) -> None:
        replays = Replays(it)
        replays.fill()
        replays.in_any_order(seed=sites().index(it))
        replays.with_failures()

    on_both(sites(), check)


@case
def snapshots_expire_and_unused_files_are_removed() -> None:
    def is_clean(it: WarehousePipelines) -> None:
        for feed in it.feeds:
            table, stored = it.pyiceberg.table(feed.table), it.lake.data_files(feed.table)
            equal({snapshot.snapshot_id for snapshot in table.snapshots()} & FIRST_SNAPSHOTS, set(), f"old snapshots of {feed.table}")
            equal(len(stored ^ live_files(table)), 0, f"unused or missing files of {feed.table}")

    def check(it: WarehousePipelines) -> None:
        it.wait(lambda: is_clean(it))
        it.settle()

    on_both(sites(), check)


@case
def an_outage_of_the_store_is_named_and_loses_nothing() -> None:
    _, it = sites()
    it.lake.s3.kill()
    it.write()
    it.wait(lambda: contains(it.iceberg("status", fails=True), "RETRYING", it.lake.location))
    it.lake.s3.start()
    it.write()
    it.settle()


if __name__ == "__main__":
    main()
