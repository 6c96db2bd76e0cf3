"""A drill, a failover, a failback and another drill under load, by the commands of docs/operating/{backup,disaster-recovery}.md.

Each site is a platform with a registry, Connect and its own store. Both use one warehouse for the table of a tiered topic.
librdkafka reads the clusters and the drills, and PyIceberg reads the table.
"""
import json
import re
import signal
import subprocess
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

from harness import LONG_PATIENCE_S, case, equal, eventually, main, run, say
from lake.readers import Lake, PyIceberg
from processes import CLI, QUICK_WORKER, Platform, clean_environment, port_of, send, temporary_folder
from sites import ORDER, PARTITIONS, QUICK_BROKER, Load, Orders, Site, assert_equal, order
from tiers import TIERED, directory_store, remote_ends

TABLE = ["headwater.iceberg.mode=value_schema_id_prefix", "headwater.iceberg.target.lag.ms=6000"]
TIERED_COPIES = ["--config", "mirror.remote.storage.enable=true"]


class Services(Site):
    """The ports of a site's registry and Connect."""

    registry: int
    connect: int

    @property
    def connect_url(self) -> str:
        return f"http://127.0.0.1:{self.connect}"

    def schema(self, *words: str) -> None:
        say(f"{self.name}: headwater schema {' '.join(words)}\n{run([CLI, 'schema', *words, '--registry', f'127.0.0.1:{self.registry}'])}")

    def register(self, subject: str, schema: object) -> int:
        return int(eventually(lambda: send(self.registry, f"POST /subjects/{subject}/versions", {"schema": json.dumps(schema)}), LONG_PATIENCE_S)["id"])

    def assert_schemas(self, schemas: dict[int, object]) -> None:
        found = {it: json.loads(send(self.registry, f"GET /schemas/ids/{it}")["schema"]) for it in schemas}
        equal(found, schemas, f"the schemas of {self.name}")


class Production(Platform, Services):
    def __init__(self, name: str, folder: Path) -> None:
        (folder / name).mkdir()
        worker = {f"connect.{key}": value for key, value in {**QUICK_WORKER, "iceberg.warehouse": folder / "lake"}.items()}
        super().__init__(folder / name, *QUICK_BROKER, directory_store(folder / name / "store"), worker, services=["registry", "connect"], name=name)

    def stop_cleanly(self) -> None:
        equal(self.stop(), 0, f"the exit code of {self.name}")

    def start_with(self, *flags: str) -> None:
        self.start(*flags)
        self.serving()

    def await_health(self) -> None:
        self.do("cluster", "health", "--wait", "--timeout", "2m")

    def await_uploads(self) -> None:
        """Waits until the store has all orders that the cluster has now."""
        ends = Counter(it.partition for it in self.read("orders"))
        eventually(lambda: equal([it for it, end in enumerate(remote_ends(self.at, "orders")) if end < ends[it]], [], "partitions to upload"), LONG_PATIENCE_S)


class Drill(Services):
    """The broker and the registry of a running `headwater drill run`."""

    def __init__(self, report: dict[str, Any]) -> None:
        self.name, self.at = "the drill", report["bootstrap_servers"]
        self.registry, self.connect = (int(report[it].rpartition(":")[2]) for it in ("registry", "connect"))


class Catalog(Lake):
    """A worker's built-in catalog, whose tables are in a directory."""

    def __init__(self, site: Production) -> None:
        self.properties = {"uri": f"{site.connect_url}/iceberg"}


class Shop(Orders):
    """The producer, and what it has been told so far."""

    def __init__(self, site: Production) -> None:
        super().__init__()
        self.site = site
        self.schemas: dict[int, object] = {}
        site.do("topic", "create", "orders", "-p", str(PARTITIONS), *(f"--config={it}" for it in [*TIERED, *TABLE]))
        self.use_new_schema("orders-value")
        self.load = Load(site, self)

    def use_new_schema(self, subject: str) -> None:
        schema = {**ORDER, "doc": f"Schema {len(self.schemas)}"}
        schema_id = self.site.register(subject, schema)
        assert schema_id not in self.schemas, f"the schema id {schema_id} is used twice"
        self.schemas[schema_id], self.schema_id = schema, schema_id

    def move_to(self, site: Production) -> None:
        self.site = site
        self.use_new_schema("orders-value")
        self.load = Load(site, self)

    def rows(self) -> Counter[tuple[object, ...]]:
        try:
            rows = PyIceberg(Catalog(self.site)).rows("headwater.orders")
        except OSError as error:
            raise AssertionError(repr(error)) from error
        return Counter((it["_kafka"]["partition"], it["_kafka"]["offset"], it["id"], it["region"], it["amount"]) for it in rows)

    def await_progress(self) -> None:
        """Waits until the store and the table have new orders."""
        last = self.count
        self.load.await_orders()
        self.site.await_uploads()

        def check() -> None:
            assert any(row[2] == last + 1 for row in self.rows()), f"the table lacks order {last + 1}"

        eventually(check, LONG_PATIENCE_S)

    def check(self, lost: set[tuple[object, ...]]) -> None:
        """Ends the load. The table keeps the rows of the records that a failover has lost."""
        self.load.end(is_clean=True)
        equal(self.load.errors[:3], [], "refused writes")
        wanted = Counter((it.partition, it.offset, *order(it.number())) for it in self.read_all(self.site)) + Counter(lost)
        eventually(lambda: equal(list(wanted - self.rows())[:3], [], "missing rows"), LONG_PATIENCE_S)
        equal(list(self.rows() - wanted)[:3], [], "wrong or repeated rows")
        self.site.assert_schemas(self.schemas)
        self.site.do("tier", "verify")
        self.site.do("iceberg", "status", "--connect", self.site.connect_url)


@contextmanager
def drill_of(site: Production, *words: str) -> Iterator[Drill]:
    command = [CLI, "drill", "run", *words, "--config", site.config, "--port", str(port_of("drill")), "-o", "json"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True, cwd=site.folder.parent, env=clean_environment()) as process:
        try:
            printed = ""
            for line in process.stdout or []:
                printed += line
                if line == "}\n":
                    break
            say(f"{' '.join(command)}\n{printed}")
            report = json.loads(printed)
            equal(report["problems"], [], "the drill's problems")
            yield Drill(report)
        finally:
            process.send_signal(signal.SIGINT)
    equal(process.returncode, 0, "the drill's exit code")


def rehearse(shop: Shop, *words: str) -> None:
    """Restores into a drill, and destroys its data. Production's producer does not retry meanwhile, so it sees each refusal."""
    site = shop.site
    shop.load.end(is_clean=True)
    uploaded = site.read("orders")
    site.await_uploads()
    shop.load = Load(site, shop, may_retry=False)
    with drill_of(site, *words) as drill:
        restored = set(drill.read("orders"))
        equal(sorted(set(uploaded) - restored)[:3], [], "uploaded records that the drill lacks")
        equal(sorted(restored - set(site.read("orders")))[:3], [], "records that only the drill has")
        drill.assert_schemas(shop.schemas)
        # These orders have their own numbers, so that production's topic and table would have them twice.
        orders = Orders()
        orders.schema_id = drill.register("orders-value", {**ORDER, "doc": "The drill's"})
        load = Load(drill, orders)
        load.await_orders()
        load.end(is_clean=True)
        drill.do("tier", "resume", "--take-over", "--force", "--execute")
        say(run([CLI, "-b", drill.at, "iceberg", "take-over", "orders", "--force", "--execute", "--connect", drill.connect_url], fails=True))
        drill.do("topic", "delete-records", "orders", "--execute")
        shop.await_progress()
        drill.do("topic", "delete", "orders")
        drill.schema("delete", "orders-value")
        drill.schema("delete", "orders-value", "--permanent")
        shop.await_progress()


def back_up(site: Production) -> None:
    site.stop_cleanly()
    site.back_up()
    run([CLI, "log", "verify", site.backup / "headwater"])
    site.start_with()


def fail_over(primary: Production, standby: Production, shop: Shop) -> None:
    """The store and the table get orders that the standby lacks, and some of them have a schema that it lacks."""
    standby.do("mirror", "verify", primary.name)
    standby.freeze()
    shop.load.await_orders()
    shop.use_new_schema("orders-value")
    shop.await_progress()
    primary.kill()
    shop.load.end(is_clean=False)
    standby.thaw()
    standby.do("mirror", "stop", primary.name, "--force", "--execute")
    shop.move_to(standby)
    shop.await_progress()
    standby.do("iceberg", "status", "--connect", standby.connect_url)


def fail_back(primary: Production, standby: Production, shop: Shop) -> set[tuple[object, ...]]:
    """Returns the rows that the table may have from the saved records."""
    primary.start_with("--without", "connect")
    schemas = primary.folder / "schemas.json"
    eventually(lambda: primary.schema("export", str(schemas)), LONG_PATIENCE_S)
    equal(primary.follow(standby, "--reverse", *TIERED_COPIES), [], "the conflicts of the old primary")
    primary.do("mirror", "recover", standby.name, "--execute")
    primary.await_copy(standby)
    shop.load.end(is_clean=True)
    standby.stop_cleanly()
    standby.start_with("--without", "connect,sql")
    primary.do("mirror", "stop", standby.name, "--execute")
    equal(standby.follow(primary, "--reverse", *TIERED_COPIES), [], "the conflicts of the new standby")
    for site in (primary, standby):
        site.stop_cleanly()
        site.start_with()
    shop.move_to(primary)
    # The standby has given the lost version's number to another schema.
    schemas.write_text(schemas.read_text().replace('"orders-value"', '"orders-value-saved"'))
    primary.schema("import", str(schemas))
    primary.do("set-aside", "list")
    lost: set[tuple[object, ...]] = set()
    for name in [it for it in primary.topics() if it.startswith("__diverged.")]:
        if name.startswith("__diverged.orders."):
            for line in run([CLI, "-b", primary.at, "set-aside", "read", name, "--format", "%h %k\\n"]).splitlines():
                partition, offset, number = map(int, re.findall(r"\d+", line))
                lost.add((partition, offset, *order(number)))
            for record in primary.read(name):
                shop.load.producer.produce("orders", record.value, record.key)
        primary.do("topic", "delete", name)
    shop.await_progress()
    return lost


@case
def drills_a_failover_and_a_failback_lose_nothing() -> None:
    with ExitStack() as at_end:
        folder = at_end.enter_context(temporary_folder())
        primary, standby = (at_end.enter_context(Production(name, folder)) for name in ["primary", "standby"])
        for site in (primary, standby):
            site.serving().await_health()
        shop = Shop(primary)
        at_end.callback(lambda: shop.load.ended.set())
        equal(standby.follow(primary, *TIERED_COPIES), [], "the conflicts of the standby")
        shop.await_progress()
        back_up(primary)
        shop.use_new_schema("orders-value")
        shop.await_progress()
        rehearse(shop, "--backup", str(primary.backup))
        shop.check(set())
        primary.await_health()

        shop.load = Load(primary, shop)
        standby.await_copy(primary)
        fail_over(primary, standby, shop)
        rows = set(shop.rows())
        lost = fail_back(primary, standby, shop) & rows
        assert lost, "the table has no row of a lost record"

        rehearse(shop)
        shop.check(lost)
        eventually(lambda: assert_equal(primary, standby), LONG_PATIENCE_S)
        standby.do("mirror", "verify", primary.name, "--deep")
        standby.assert_schemas(shop.schemas)
        standby.do("tier", "verify")
        for site in (standby, primary):
            site.await_health()


if __name__ == "__main__":
    main()
