"""Two clusters fail over with lag and fail back three times, by the commands of docs/operating/disaster-recovery.md.

A producer, a registry, a JDBC sink and a SQL query always run at the active cluster. librdkafka reads both clusters.
The sink's table and the query's result must equal a batch computation, and no acknowledged record may be missing.
"""
import json
import signal
import time
from collections import Counter
from contextlib import ExitStack

from confluent_kafka.admin import AdminClient, NewTopic

from harness import LONG_PATIENCE_S, PATIENCE_S, case, equal, eventually, main, say
from pipelines.databases import Postgres
from processes import QUICK_WORKER, Platform, Registry, Server, SqlServer, Worker, temporary_folder
from sites import ORDER, PARTITIONS, QUICK_BROKER, REGIONS, Load, Orders, Record, Site, assert_equal, order

ROUNDS = 3
QUERY = ("SET 'auto.offset.reset'='earliest'; CREATE STREAM orders WITH (kafka_topic='orders', value_format='avro'); "
         "CREATE TABLE totals AS SELECT region, COUNT(*) AS n, SUM(amount) AS amount FROM orders GROUP BY region;")


class SitePlatform(Platform, Site):
    """A cluster of one broker."""


class Services:
    """The registry, Connect and SQL of one cluster."""

    def __init__(self, site: SitePlatform) -> None:
        self.registry = Registry(site.at)
        self.worker = Worker(site, "connect", QUICK_WORKER)
        self.sql = SqlServer(site.at, "shop", 2, f"ksql.schema.registry.url={self.registry.url}", "ksql.streams.commit.interval.ms=2000")

    def register(self, subject: str, schema: object) -> int:
        return int(eventually(lambda: self.registry.call(f"/subjects/{subject}/versions", {"schema": json.dumps(schema)})["id"], LONG_PATIENCE_S))

    def reset_queries(self) -> None:
        def queries() -> list[str]:
            found = [it["id"] for it in self.sql.run("LIST QUERIES;")[0]["queries"]]
            assert found, "there is no query"
            return found

        for query in eventually(queries, LONG_PATIENCE_S):
            eventually(lambda query=query: self.sql.run(f"RESET QUERY {query};"), LONG_PATIENCE_S)

    def end(self, number: signal.Signals = signal.SIGKILL) -> None:
        for part in (self.sql, self.worker, self.registry):
            part.stop(number)


class Shop(Orders):
    """The applications, and what they have been told so far."""

    def __init__(self, primary: SitePlatform, database: Postgres) -> None:
        super().__init__()
        self.database = database
        # The orders that were saved in a failback and sent again, with how often.
        self.resent: Counter[int] = Counter()
        self.schemas: dict[int, object] = {}
        admin = AdminClient(primary.client({}))
        admin.create_topics([NewTopic("orders", PARTITIONS)], operation_timeout=PATIENCE_S)["orders"].result()
        self.services = Services(primary)
        self.schema_id = self.services.register("orders-value", ORDER)
        self.services.sql.serving()
        eventually(lambda: self.services.sql.run("LIST QUERIES;"), LONG_PATIENCE_S)
        self.services.sql.run(QUERY)
        self.services.worker.put("orders", database.sink() | {
            "connector.class": "io.confluent.connect.jdbc.JdbcSinkConnector", "topics": "orders", "auto.create": "true",
            "insert.mode": "insert", "exactly.once": "required", "key.converter": "org.apache.kafka.connect.storage.StringConverter",
            "value.converter": "io.confluent.connect.avro.AvroConverter", "value.converter.schema.registry.url": self.services.registry.url})
        self.load = Load(primary, self)

    def move_to(self, site: SitePlatform, is_failover: bool) -> None:
        self.services, self.load = Services(site), Load(site, self)
        if is_failover:
            self.services.reset_queries()
        schema = {"type": "record", "name": f"Move{len(self.schemas)}", "fields": []}
        schema_id = self.services.register(f"move-{len(self.schemas)}", schema)
        assert schema_id not in self.schemas, f"the schema id {schema_id} is used twice"
        self.schemas[schema_id] = schema

    def await_progress(self) -> None:
        """Waits until the sink and the query have got new orders."""
        def progress() -> tuple[int, int]:
            return len(self.database.table("orders")), sum(row[1] for row in self.services.sql.rows("SELECT * FROM totals;"))

        before = eventually(progress, LONG_PATIENCE_S)
        self.load.await_orders()
        eventually(lambda: equal([now > old for now, old in zip(progress(), before, strict=True)], [True, True], "the sink and the query advance"), LONG_PATIENCE_S)

    def check(self, site: SitePlatform) -> None:
        """The load must have ended."""
        orders = {order(it.number()) for it in self.read_all(site)}
        totals = [[region, sum(it[1] == region for it in orders), sum(it[2] for it in orders if it[1] == region)] for region in sorted(REGIONS)]

        def compare() -> None:
            table = Counter((it["id"], it["region"], it["amount"]) for it in self.database.table("orders"))
            equal((sorted(orders - set(table))[:10], sorted(set(table) - orders)[:10]), ([], []), "missing and extra rows of the sink")
            # The table keeps the row of a lost record, so an order that was sent again may have another.
            equal([row for row, count in table.items() if count > 1 + self.resent[row[0]]][:10], [], "rows that the sink wrote twice")
            equal(sorted(self.services.sql.rows("SELECT * FROM totals;")), totals, "the query's result")

        eventually(compare, LONG_PATIENCE_S)
        for schema_id, schema in self.schemas.items():
            equal(json.loads(self.services.registry.call(f"/schemas/ids/{schema_id}")["schema"]), schema, f"schema {schema_id}")


def fail_over(primary: SitePlatform, standby: SitePlatform, shop: Shop) -> None:
    standby.freeze()
    shop.await_progress()
    primary.kill()
    shop.services.end()
    shop.load.end(is_clean=False)
    standby.thaw()
    standby.do("mirror", "stop", primary.name, "--force", "--execute")
    shop.move_to(standby, is_failover=True)
    shop.await_progress()


def fail_back(primary: SitePlatform, standby: SitePlatform, shop: Shop) -> list[Record]:
    """Returns the saved orders."""
    primary.start()
    equal(primary.serving().follow(standby, "--reverse"), [], "the conflicts of the old primary")
    for name in sorted(primary.topics().keys() - standby.topics().keys()):
        assert name.endswith(("-changelog", "-repartition")), f"the standby lacks {name}, and no reset has deleted it"
        primary.do("topic", "delete", name)
    primary.do("mirror", "recover", standby.name)
    printed = primary.do("mirror", "recover", standby.name, "--execute")
    assert "copied again" not in printed, f"a topic has lost its id: {printed}"
    primary.await_copy(standby)
    shop.load.end(is_clean=True)
    shop.services.end(signal.SIGTERM)
    primary.do("mirror", "stop", standby.name, "--execute")
    assert_equal(primary, standby)
    equal(standby.follow(primary, "--reverse"), [], "the conflicts of the new standby")
    saved = [name for name in primary.topics() if name.startswith("__diverged.")]
    records = [record for name in saved if name.startswith("__diverged.orders.") for record in primary.read(name)]
    for name in saved:
        primary.do("topic", "delete", name)
    return records


@case
def three_failovers_and_failbacks_lose_nothing() -> None:
    with ExitStack() as at_end:
        folder = at_end.enter_context(temporary_folder())
        postgres = at_end.enter_context(Server("postgres"))
        postgres.start()
        primary, standby = (at_end.enter_context(SitePlatform(folder / name, *QUICK_BROKER, name=name)).serving()
                            for name in ["primary", "standby"])
        shop = Shop(primary, Postgres(postgres.port, "failback"))
        at_end.callback(lambda: shop.services.end())
        standby.follow(primary)
        for number in range(ROUNDS):
            began = time.monotonic()
            shop.await_progress()
            standby.await_copy(primary)
            standby.do("mirror", "verify", primary.name)
            fail_over(primary, standby, shop)
            saved = fail_back(primary, standby, shop)
            assert saved, "the failover had no lag"
            shop.move_to(primary, is_failover=False)
            for record in saved:
                shop.resent[record.number()] += 1
                shop.load.producer.produce("orders", record.value, record.key)
            shop.load.await_orders()
            shop.load.end(is_clean=True)
            shop.check(primary)
            shop.load = Load(primary, shop)
            say(f"round {number + 1} has saved {len(saved)} of {shop.count} orders, and took {time.monotonic() - began:.0f} s")
        shop.load.end(is_clean=True)
        shop.services.end(signal.SIGTERM)
        standby.do("mirror", "verify", primary.name, "--deep")
        eventually(lambda: assert_equal(primary, standby), LONG_PATIENCE_S)


if __name__ == "__main__":
    main()
