"""Measures the REST proxy with batches of 100 records. It judges no figure. Use a release build on an idle machine.

RECORDS in the environment shortens a run.
"""
import base64
import json
import os
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from harness import bootstrap, case, equal, main, topic
from processes import Registry, RestProxy, produce

BATCH, CONNECTIONS, PARTITIONS = 100, 8, 4
REQUESTS = int(os.environ.get("RECORDS", "1000000")) // BATCH // CONNECTIONS
RECORDS = REQUESTS * BATCH * CONNECTIONS
ORDER = {"id": 123_456_789, "city": "Ulm", "cents": 1_999, "note": "x" * 50}
SCHEMA = {"type": "record", "name": "Order", "fields": [
    {"name": name, "type": "long" if isinstance(value, int) else "string"} for name, value in ORDER.items()]}
BODIES: dict[str, Any] = {
    "binary": {"records": [{"value": base64.b64encode(json.dumps(ORDER).encode()).decode()}] * BATCH},
    "json": {"records": [{"key": number, "value": ORDER} for number in range(BATCH)]},
    "avro": {"value_schema": json.dumps(SCHEMA), "records": [{"value": ORDER}] * BATCH},
}


def report(work: str, proxy: RestProxy, began: float, cpu_before: float) -> None:
    seconds, cpu = time.monotonic() - began, proxy.cpu_s() - cpu_before
    print(f"== figure: {work}: {RECORDS / seconds:,.0f} records a second, {cpu / RECORDS * 1e6:.2f} µs of the proxy's CPU a record, "
          f"{proxy.memory_mb('VmRSS'):.0f} MB", file=sys.stderr, flush=True)


def measure(proxy: RestProxy, form: str) -> None:
    name, body = topic(), json.dumps(BODIES[form]).encode()
    path = proxy.create(name, PARTITIONS)

    def write(_: int) -> None:
        connection = proxy.connect()
        for _ in range(REQUESTS):
            produce(connection, name, form, body)

    began, before = time.monotonic(), proxy.cpu_s()
    with ThreadPoolExecutor(CONNECTIONS) as pool:
        list(pool.map(write, range(CONNECTIONS)))
    report(f"produce {form}", proxy, began, before)

    began, before, connection = time.monotonic(), proxy.cpu_s(), proxy.connect()
    connection.request("GET", f"{path}/records")
    answer = connection.getresponse()
    equal(sum(piece.count(b"\n") for piece in iter(lambda: answer.read(1 << 20), b"")), RECORDS, "the count of lines")
    report(f"read {form} as JSON lines", proxy, began, before)


@case
def records_a_second() -> None:
    store = topic("schemas")
    with (Registry(bootstrap(), f"kafkastore.topic={store}", f"schema.registry.group.id={store}") as registry,
          RestProxy(bootstrap(), f"schema.registry.url={registry.url}") as proxy):
        registry.leading()
        for form in BODIES:
            measure(proxy.serving(), form)


if __name__ == "__main__":
    main()
