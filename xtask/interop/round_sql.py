"""Two clients of ksqlDB use our SQL server. Then two servers are killed in turns, and give the results of an undisturbed one."""
import asyncio
import functools
import itertools
import json
import time
from collections import Counter
from pathlib import Path

import httpx
from confluent_kafka import Producer
from ksqldb import KSQLdbClient

from consumers import read_to_end
from harness import PATIENCE_S, bootstrap, case, contains, equal, eventually, main, run, topic
from processes import SqlServer

# The client gives its inserts 5 s, which a busy machine can exceed.
httpx.Client = functools.partial(httpx.Client, timeout=PATIENCE_S)

PARTITIONS = 4
KILLS = 4
CITIES = 23
# Older records would expire in the topics.
FIRST_MS = int(time.time() - 86_400) * 1_000
QUERIES = """
CREATE STREAM orders (id BIGINT KEY, city STRING, cents BIGINT) WITH (kafka_topic='{orders}', value_format='json', partitions=4);
CREATE STREAM large WITH (kafka_topic='{service}-large') AS SELECT id, cents FROM orders WHERE cents % 3 > 0;
CREATE TABLE totals WITH (kafka_topic='{service}-totals') AS SELECT city, COUNT(*) AS n, SUM(cents) AS cents FROM orders GROUP BY city;
CREATE TABLE windows WITH (kafka_topic='{service}-windows') AS SELECT city, COUNT(*) AS n
  FROM orders WINDOW TUMBLING (SIZE 1 MINUTE, GRACE PERIOD 30 DAYS) GROUP BY city;
"""


@case
def the_python_client() -> None:
    with SqlServer(bootstrap(), topic(), 0) as server:
        client, name = KSQLdbClient(server.serving().url), topic()
        client.ksql(f"CREATE STREAM orders (id INT KEY, city STRING) WITH (kafka_topic='{name}', value_format='json', partitions=2);")
        answer = client.ksql(f"CREATE TABLE n WITH (kafka_topic='{name}-n') AS SELECT city, COUNT(*) AS n FROM orders GROUP BY city;")
        equal(answer[0]["commandStatus"]["status"], "SUCCESS")
        contains([one["name"] for one in client.get_properties()], "ksql.service.id")

        async def push() -> None:
            lines = client.query_async("SELECT city FROM orders EMIT CHANGES;", timeout=PATIENCE_S)
            header = await anext(lines)
            equal(client.inserts_stream("orders", [{"id": 1, "city": "Zürich"}] * 2), [{"status": "ok", "seq": 0}, {"status": "ok", "seq": 1}])
            equal([await anext(lines), await anext(lines)], [["Zürich"]] * 2)
            equal(client.close_query(header["queryId"]), True)
            equal([line async for line in lines], [])

        asyncio.run(push())
        eventually(lambda: equal(client.query_sync("SELECT * FROM n WHERE city = 'Zürich';", timeout=PATIENCE_S)[1:], [["Zürich", 2]]))


@case
def the_node_client() -> None:
    with SqlServer(bootstrap(), topic(), 0) as server:
        run(["node", Path(__file__).parent / "sql/client.mjs", str(server.serving().port), topic("N").upper().replace("-", "_")], timeout=180)


def committed(name: str) -> list[tuple[bytes, bytes]]:
    """All committed records of a topic."""
    records = [(it.key(), it.value()) for it in read_to_end(bootstrap(), name, PARTITIONS)]
    assert records, f"{name} is empty"
    return records


@case
def two_servers_are_killed_in_turns() -> None:
    orders, calm, hit, numbers = topic(), topic("calm"), topic("hit"), itertools.count()
    producer = Producer({"bootstrap.servers": bootstrap(), "enable.idempotence": True})
    with SqlServer(bootstrap(), calm, 0) as undisturbed, SqlServer(bootstrap(), hit, 1) as one, SqlServer(bootstrap(), hit, 2) as other:
        undisturbed.serving().run(QUERIES.format(orders=orders, service=calm))
        one.serving().run(QUERIES.format(orders=orders, service=hit))

        def flow(seconds: float) -> int:
            """Writes 500 records a second. Gives the count of all records so far."""
            for number in itertools.islice(numbers, int(seconds * 500)):
                value = json.dumps({"city": f"city {number % CITIES}", "cents": number})
                producer.produce(orders, value, number.to_bytes(8), timestamp=FIRST_MS + 100 * number)
                if number % 10 == 0:
                    time.sleep(0.02)
            equal(producer.flush(PATIENCE_S), 0, "unsent records")
            return number + 1

        total = "SELECT SUM(n) FROM totals;"
        for kill in range(KILLS):
            victim, survivor = (one, other) if kill % 2 else (other, one)
            # Both servers are at work when one dies, and it dies in the middle of a transaction.
            victim.serving().expect(total, [[flow(0.2)]])
            flow(1)
            victim.kill()
            count = flow(0.5)
            if kill < 2:
                survivor.expect(total, [[count]])
            victim.start()

        count = flow(0.5)
        for server in (undisturbed, one.serving(), other.serving()):
            server.expect("SELECT SUM(n), SUM(cents) FROM totals;", [[count, sum(range(count))]])
            server.expect("SELECT SUM(n) FROM windows;", [[count]])

        def compare_tables() -> None:
            for table in ("totals", "windows"):
                equal(dict(committed(f"{hit}-{table}")), dict(committed(f"{calm}-{table}")), f"the last rows of {table}")

        # A store answers after its commit. A reader of the topic must also wait for the transaction's markers.
        eventually(compare_tables)
        expected = [[count - len(range(0, count, 3))]]
        for server in (undisturbed, one):
            server.expect("SELECT COUNT(*) FROM large;", expected)
        equal(Counter(committed(f"{hit}-large")), Counter(committed(f"{calm}-large")), "the records of the stream")


if __name__ == "__main__":
    main()
