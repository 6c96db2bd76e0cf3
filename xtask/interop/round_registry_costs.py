"""Measures the schema registry, and schema validation in the broker. It prints the figures, and judges none. Use a release build on an idle machine."""
import json
import random
import socket
import statistics
import struct
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness import PATIENCE_S, bootstrap, case, equal, main, run, topic
from processes import CLI, Broker, Registry, exchange, temporary_folder
from registry import peers

SCHEMAS, VERSIONS = 10_000, 5
STARTS, LOOKUPS, REGISTRATIONS = 5, 50_000, 1_000
WORDS = ["account", "amount", "city", "created", "customer", "discount", "invoice", "item", "order", "payment", "price", "region", "status"]
TYPES = ["string", "long", "int", "double", "boolean", {"type": "long", "logicalType": "timestamp-millis"}, {"type": "array", "items": "string"}]
STORE = topic("schemas")
# The size of a record, the codec, the size of a batch, and the requests of one measurement.
BATCHES = [(100, "none", 900_000, 60), (1000, "none", 900_000, 60), (100, "none", 16_000, 1000), (100, "lz4", 900_000, 60),
           (100, "zstd", 900_000, 40), (100, "none", 120, 3000)]
PAIRS, IN_FLIGHT = 15, 5


def schema(number: int) -> tuple[str, str]:
    """A subject and a text of about 1 KB. Each version of a subject has one more field."""
    family, version = divmod(number, VERSIONS)
    chance = random.Random(family)
    fields = [{"name": f"{chance.choice(WORDS)}_{position}", "type": ["null", chance.choice(TYPES)],
               "doc": " ".join(chance.choices(WORDS, k=3)), "default": None} for position in range(8 + version)]
    record = {"type": "record", "name": f"Event{family}", "namespace": f"com.example.{chance.choice(WORDS)}", "fields": fields}
    return f"events-{family}-value", json.dumps(record, separators=(",", ":"))


def start() -> Registry:
    """Stop it cleanly. After a kill the next registry would wait for the end of this one's session."""
    return Registry(bootstrap(), f"kafkastore.topic={STORE}", f"schema.registry.group.id={STORE}")


def fill(numbers: range) -> None:
    """Writes Confluent's records, the first ones each in a batch of its own as a registry does."""
    errors: list[object] = []
    writer = peers.Producer({"bootstrap.servers": bootstrap(), "enable.idempotence": True, "batch.num.messages": 1 if numbers.start == 0 else 500})
    for number in numbers:
        subject, text = schema(number)
        place = {"subject": subject, "version": number % VERSIONS + 1}
        key, value = {"keytype": "SCHEMA", **place, "magic": 1}, {**place, "id": number + 1, "schema": text, "deleted": False}
        writer.produce(STORE, json.dumps(value, separators=(",", ":")), json.dumps(key, separators=(",", ":")),
                       on_delivery=lambda error, _: errors.append(error))
    writer.flush(4 * PATIENCE_S)
    equal(errors, [None] * len(numbers), "the deliveries")


def cpu_seconds(pid: int) -> float:
    return sum(int(path.read_text().split()[0]) for path in Path(f"/proc/{pid}/task").glob("*/schedstat")) / 1e9


def seconds_to_load() -> float:
    began = time.monotonic()
    with start() as registry:
        registry.wait_until(lambda: registry.call(f"/schemas/ids/{SCHEMAS}"), pause_s=0.002)
        seconds = time.monotonic() - began
        registry.stop()
        return seconds


def registrations_a_second(registry: Registry, first: int, clients: int) -> float:
    def register(client: int) -> None:
        connection = registry.connect()
        for subject, text in shares[client]:
            equal(exchange(connection, f"/subjects/{subject}/versions", {"schema": text})[0], 200, "the status")

    numbers = range(first, first + REGISTRATIONS)
    shares = [[schema(number) for number in numbers if number // VERSIONS % clients == client] for client in range(clients)]
    began = time.monotonic()
    with ThreadPoolExecutor(clients) as pool:
        list(pool.map(register, range(clients)))
    return REGISTRATIONS / (time.monotonic() - began)


@case
def costs() -> None:
    peers.go_program()
    with start() as registry:
        registry.leading()
        print(f"empty: {registry.memory_mb('VmRSS'):.1f} MB resident")
        registry.stop()
    fill(range(SCHEMAS))
    size = statistics.mean(len(schema(number)[1]) for number in range(SCHEMAS))
    times = sorted(seconds_to_load() for _ in range(STARTS))
    print(f"start with {SCHEMAS} schemas of {size:.0f} bytes: median {statistics.median(times):.3f} s, {times[0]:.3f} to {times[-1]:.3f} s")
    with start() as registry:
        registry.leading()
        print(f"loaded: {registry.memory_mb('VmRSS'):.1f} MB resident")
        ms = peers.go("time", registry.url, {"ids": SCHEMAS, "requests": LOOKUPS})
        print(f"a schema by id, {LOOKUPS} times: p50 {ms['p50']:.3f} ms, p99 {ms['p99']:.3f} ms, at most {ms['max']:.3f} ms")
        for first, clients in [(SCHEMAS, 1), (SCHEMAS + REGISTRATIONS, 5)]:
            print(f"registrations over {clients} connections: {registrations_a_second(registry, first, clients):.0f} a second")
        print(f"at the end: {registry.memory_mb('VmRSS'):.1f} MB resident")


@case
def a_registration_among_many_schemas() -> None:
    """It continues with the topic of the first case, if that has run."""
    first = 2 * SCHEMAS
    for count in [SCHEMAS, 9 * SCHEMAS]:
        with start() as registry:
            registry.leading()
            registry.stop()
        fill(range(first, first + count))
        with start() as registry:
            registry.leading()
            before = cpu_seconds(registry.pid)
            registrations_a_second(registry, first + count, 8)
            ms = (cpu_seconds(registry.pid) - before) / REGISTRATIONS * 1000
            schemas = registry.send("/metrics")[1].split("\nheadwater_registry_schemas ")[1].split()[0]
            print(f"a registration by one of 8 clients, up to {schemas} schemas: {ms:.2f} ms of CPU time")
            registry.stop()
        first += count + REGISTRATIONS


def one_batch(broker: Broker, size: int, codec: str, batch_size: int) -> bytes:
    """A batch of librdkafka whose values have the schema id 1."""
    name, chance = topic(), random.Random(1)
    run([CLI, "topic", "create", name, "-b", broker.at])
    writer = peers.Producer({"bootstrap.servers": broker.at, "compression.type": codec, "linger.ms": 3000, "batch.size": batch_size})
    writer.list_topics(name)
    words = [chance.randbytes(4).hex().encode() for _ in range(500)]
    for _ in range(batch_size // (size + 12)):
        writer.produce(name, (b"\0\0\0\0\1" + b" ".join(chance.choices(words, k=size // 8)))[:size], partition=0)
    writer.flush(PATIENCE_S)
    segment = next((broker.data / f"{name}-0").glob("*.log")).read_bytes()
    return segment[:12 + int.from_bytes(segment[8:12])]


def cpu_for(broker: Broker, name: str, batch: bytes, requests: int) -> float:
    """Sends the batch again and again, with Produce of version 7 and acks=all."""
    head = struct.pack(f">hhihhhiih{len(name)}siii", 0, 7, 1, 0, -1, -1, 30_000, 1, len(name), name.encode(), 1, 0, len(batch))
    frame, before = (len(head) + len(batch)).to_bytes(4) + head + batch, cpu_seconds(broker.pid)
    with socket.create_connection(("127.0.0.1", broker.port), PATIENCE_S) as connection, connection.makefile("rb") as answers:
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        for number in range(requests + IN_FLIGHT - 1):
            if number < requests:
                connection.sendall(frame)
            if number >= IN_FLIGHT - 1:
                equal(answers.read(int.from_bytes(answers.read(4)))[18 + len(name):][:2], b"\0\0", "the error code")
    return cpu_seconds(broker.pid) - before


@case
def validation() -> None:
    own = topic("schemas")
    with Registry(bootstrap(), f"kafkastore.topic={own}", f"schema.registry.group.id={own}") as registry:
        registry.leading()
        registry.call("/subjects/checked-value/versions", {"schema": '"string"'})
        for size, codec, batch_size, requests in BATCHES:
            with temporary_folder() as folder, Broker(folder, f"confluent.schema.registry.url={registry.url}").serving() as broker:
                batch = one_batch(broker, size, codec, batch_size)
                run([CLI, "topic", "create", "checked", "--config", "confluent.value.schema.validation=true", "-b", broker.at])
                run([CLI, "topic", "create", "default", "-b", broker.at])
                ratios = []
                for pair in range(PAIRS + 1):
                    seconds = {name: cpu_for(broker, name, batch, requests) for name in sorted(["checked", "default"], reverse=pair % 2 == 1)}
                    ratios.append(seconds["checked"] / seconds["default"])
                low, median, high = statistics.quantiles(ratios[1:], n=4)
                print(f"validation of {int.from_bytes(batch[57:61])} records of {size} bytes a batch, {codec}: "
                      f"{median:.2f} times the CPU time (quartiles {low:.2f}, {high:.2f})", flush=True)


if __name__ == "__main__":
    main()
