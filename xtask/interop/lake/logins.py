"""A platform with passwords and ACLs, whose built-in catalog the readers use as a user who may only read one topic."""
import subprocess
from contextlib import ExitStack

import duckdb
from pyiceberg.catalog.rest import RestCatalog
from pyiceberg.exceptions import ForbiddenError, UnauthorizedError

from harness import LONG_PATIENCE_S, contains, equal, eventually, raises
from lake.readers import EXTENSIONS, Spark, extension_file
from processes import CLI, Platform, port_of, temporary_folder

BROKER_PORT, CONNECT_PORT = port_of("logins"), port_of("logins connect")
URI = f"http://127.0.0.1:{CONNECT_PORT}/iceberg"
ADMIN = 'org.apache.kafka.common.security.plain.PlainLoginModule required username="admin" password="a"'
NODE = f"""listeners=SASL_PLAINTEXT://127.0.0.1:{BROKER_PORT}
sasl.enabled.mechanisms=PLAIN
listener.name.sasl_plaintext.plain.sasl.jaas.config={ADMIN} user_admin="a" user_bob="b";
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:admin
connect.iceberg.warehouse=lake
connect.iceberg.refresh.interval.ms=500
"""
ALLOWED, DENIED = "headwater.web_clicks__h", "headwater.salaries"
DENIAL = "lacks the permission READ on the topic salaries"


def catalog(user: str, password: str) -> RestCatalog:
    return RestCatalog("lake", uri=URI, auth={"type": "basic", "basic": {"username": user, "password": password}})


def command_line(line: str, given: str = "", code: int = 0) -> str:
    """Logs in to the broker as the admin. Gives the standard error."""
    login = ["-b", f"127.0.0.1:{BROKER_PORT}", "-Xsecurity.protocol=SASL_PLAINTEXT", "-Xsasl.mechanism=PLAIN", f"-Xsasl.jaas.config={ADMIN};"]
    command = [CLI, *line.split(), *login, f"--timeout={LONG_PATIENCE_S}s"]
    ended = subprocess.run(command, input=given, capture_output=True, text=True, check=False)
    equal(ended.returncode, code, f"{line}: {ended.stderr}")
    return ended.stderr


def start(at_end: ExitStack) -> None:
    folder = at_end.enter_context(temporary_folder())
    platform = at_end.enter_context(Platform(folder, *NODE.splitlines(), services=["connect"], name="logins")).serving()
    for line in ["acl add User:bob read topic web-clicks",
                 "topic create web-clicks salaries -c headwater.iceberg.mode=value_json -c headwater.iceberg.target.lag.ms=1000",
                 "produce web-clicks", "produce salaries"]:
        command_line(line, '{"id": 7}\n')

    def has_rows() -> None:
        try:
            tables = [catalog("bob", "b").load_table(ALLOWED), catalog("admin", "a").load_table(DENIED)]
        except Exception as error:
            raise AssertionError(repr(error)) from error
        equal([it.scan().count() for it in tables], [1, 1], "the rows")

    platform.wait_until(has_rows)


def check_pyiceberg() -> None:
    bob = catalog("bob", "b")
    equal([".".join(table) for it in bob.list_namespaces() for table in bob.list_tables(it)], [ALLOWED], "PyIceberg's tables")
    equal(bob.load_table(ALLOWED).scan().to_arrow()["id"].to_pylist(), [7], "PyIceberg's rows")
    contains(str(raises(ForbiddenError, lambda: bob.load_table(DENIED))), DENIAL)
    contains(str(raises(UnauthorizedError, lambda: catalog("bob", "wrong"))), "NotAuthorizedException")
    contains(str(raises(NotImplementedError, lambda: bob.drop_table(ALLOWED))), "does not support")


def check_duckdb() -> None:
    database = duckdb.connect(config={"autoinstall_known_extensions": False, "autoload_known_extensions": False, "threads": 2})
    for name in EXTENSIONS:
        database.execute(f"LOAD '{extension_file(name)}'")
    database.execute(f"""ATTACH '' AS lake (TYPE iceberg, ENDPOINT '{URI}', AUTHORIZATION_TYPE 'none',
                         EXTRA_HTTP_HEADERS MAP {{'Authorization': 'Basic ' || base64(encode('bob:b'))}})""")
    equal([f"{it[1]}.{it[2]}" for it in database.execute("SHOW ALL TABLES").fetchall()], [ALLOWED], "DuckDB's tables")
    equal(database.execute(f"SELECT id FROM lake.{ALLOWED}").fetchall(), [(7,)], "DuckDB's rows")
    raises(duckdb.Error, lambda: database.execute(f"SELECT id FROM lake.{DENIED}"))


def check_replay() -> None:
    replay = f"iceberg replay web-clicks --connect http://bob:b@127.0.0.1:{CONNECT_PORT}"
    command_line("acl add User:bob alter-configs group connect-iceberg-web-clicks")
    eventually(lambda: command_line(replay), LONG_PATIENCE_S)
    contains(command_line(f"{replay} --trust-dead-letters", code=1), "lacks the permission WRITE on the topic web-clicks")
    command_line("acl add User:bob write topic web-clicks")
    eventually(lambda: contains(command_line(f"{replay} --trust-dead-letters", code=1), "READ on the topic web-clicks.iceberg-dlq"), LONG_PATIENCE_S)
    command_line("acl add User:bob read topic web-clicks.iceberg-dlq")
    eventually(lambda: command_line(f"{replay} --trust-dead-letters"), LONG_PATIENCE_S)


def check_spark(spark: Spark) -> None:
    settings = {"": "org.apache.iceberg.spark.SparkCatalog", ".type": "rest", ".uri": URI, ".rest.auth.type": "basic",
                ".rest.auth.basic.username": "bob", ".rest.auth.basic.password": "b"}
    for name, value in settings.items():
        spark.run(f"SET spark.sql.catalog.secured{name}={value}")
    equal([f"{it['namespace']}.{it['tableName']}" for it in spark.run("SHOW TABLES IN secured.headwater")], [ALLOWED], "Spark's tables")
    equal(spark.run(f"SELECT id FROM secured.{ALLOWED}"), [{"id": 7}], "Spark's rows")
    equal(spark.run(f"SELECT record_count FROM secured.{ALLOWED}.files"), [{"record_count": 1}], "Spark's metadata table")
    contains(str(raises(RuntimeError, lambda: spark.run(f"SELECT id FROM secured.{DENIED}"))), DENIAL)
    contains(str(raises(RuntimeError, lambda: spark.run(f"DROP TABLE secured.{ALLOWED}"))), "does not support")
