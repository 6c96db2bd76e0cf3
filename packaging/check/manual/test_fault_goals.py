"""Short tests on a shared cluster expose wrong applications, and correct groups never wait long.

`cargo xtask release` runs the full counts: FAULT_TESTS=40 and FAULT_SEEDS=50.
"""
import os
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from itertools import pairwise
from pathlib import Path

import headwater
import pytest
from confluent_kafka import KafkaException, Producer
from shop import TIMEOUT_S, subscribe

TESTS = int(os.environ.get("FAULT_TESTS", "10"))
EXPOSED_SHARE_MIN = 0.9
SEEDS = range(1, 1 + int(os.environ.get("FAULT_SEEDS", "2")))
WAIT_MAX_S = 10
# A wait does not count the machine's own stalls, up to this. So a session timeout of 45 s always fails.
STALLS_MAX_S = 15
TICK_S = 0.02
# A tick that is only this late is no stall.
LATENESS_MIN_S = 0.002
PARTITIONS = 3
ORDERS_PER_SHIFT = 24
POLL_S = 0.1

SHORT_TEST = """
import pytest, shop

ORDERS = [b"tea", b"milk", b"rice"]

@pytest.mark.parametrize("number", range({tests}))
def test_orders(kafka_session, number):
    servers, topic = kafka_session.bootstrap_servers, f"orders-{{number}}"
    kafka_session.create_topic(topic)
    {body}
"""
WRONG = {
    "producer": 'assert shop.publish(servers, ORDERS, idempotent=False, topic=topic) == [0, 1, 2], "exposed"',
    "consumer": """shop.publish(servers, [*ORDERS, shop.END], idempotent=True, topic=topic)
    assert shop.bill(servers, commit_first=True, topic=topic, group=topic) == set(ORDERS), "exposed"
""",
}


@pytest.mark.parametrize("wrong", WRONG)
def test_nearly_each_short_test_exposes_a_wrong_application(pytester: pytest.Pytester, monkeypatch: pytest.MonkeyPatch, wrong: str) -> None:
    monkeypatch.setenv("PYTHONPATH", str(Path(__file__).parent), prepend=os.pathsep)
    pytester.makepyfile(SHORT_TEST.format(tests=TESTS, body=WRONG[wrong]))
    result = pytester.runpytest_subprocess("--kafka-brokers=3", "--kafka-faults=7", "--tb=short", timeout=TESTS * TIMEOUT_S)
    exposed = sum(line.startswith("E   AssertionError: exposed") for line in result.outlines)
    print(f"the wrong {wrong} was exposed in {exposed} of {TESTS} tests")
    assert exposed >= TESTS * EXPOSED_SHARE_MIN
    result.assert_outcomes(failed=exposed, passed=TESTS - exposed)


def work_a_shift(servers: str, consumers: int, orders: set[bytes], billed: dict[bytes, float]) -> None:
    """Starts the consumers, publishes the orders, and closes the consumers once all are billed."""
    deadline = time.monotonic() + TIMEOUT_S

    def consume() -> None:
        with subscribe(servers, "billing", "orders") as consumer:
            while not orders <= billed.keys() and time.monotonic() < deadline:
                if (record := consumer.poll(POLL_S)) is not None and not record.error():
                    billed.setdefault(record.value(), time.monotonic())
                    try:
                        consumer.commit(record, asynchronous=False)
                    except KafkaException:
                        continue

    with ThreadPoolExecutor(consumers) as pool:
        members = [pool.submit(consume) for _ in range(consumers)]
        producer = Producer({"bootstrap.servers": servers, "enable.idempotence": True})
        for number, order in enumerate(sorted(orders)):
            producer.produce("orders", order, partition=number % PARTITIONS)
            assert producer.flush(TIMEOUT_S) == 0
        for member in members:
            member.result()


@pytest.fixture
def stalls() -> Iterator[list[tuple[float, float]]]:
    """When a sleeping thread woke up late, and by how much."""
    found, done = [], threading.Event()

    def measure() -> None:
        due = time.monotonic() + TICK_S
        while not done.wait(TICK_S):
            now = time.monotonic()
            if now - due > LATENESS_MIN_S:
                found.append((now, now - due))
            due = now + TICK_S

    thread = threading.Thread(target=measure)
    thread.start()
    yield found
    done.set()
    thread.join()


def longest_wait(seed: int, consumers: int, stalls: list[tuple[float, float]]) -> tuple[float, str]:
    """The second shift waits for any member of the first that could not leave the group."""
    billed: dict[bytes, float] = {}
    with headwater.Cluster(brokers=3, faults=seed) as kafka:
        kafka.create_topic("orders", PARTITIONS)
        began = time.monotonic()
        for shift in (b"early", b"late"):
            orders = {b"%s %d" % (shift, number) for number in range(ORDERS_PER_SHIFT)}
            work_a_shift(kafka.bootstrap_servers, consumers, orders, billed)
            assert orders <= billed.keys(), kafka.report()
        assert {"lose_response", "expel_member"} <= {fault.kind for fault in kafka.faults()}
        times = [began, *sorted(billed.values())]
        waits = []
        for earlier, later in pairwise(times):
            stalled = min(sum(min(length, end - earlier) for end, length in stalls if earlier < end <= later), STALLS_MAX_S)
            waits.append((later - earlier - stalled, stalled, earlier - began))
        wait, stalled, since = max(waits)
        return wait, f"{consumers} consumers waited {wait:.1f} s from {since:.1f} s on, plus {stalled:.1f} s of stalls\n{kafka.report()}"


@pytest.mark.parametrize("seed", SEEDS)
def test_correct_groups_of_one_to_three_never_wait_long(seed: int, stalls: list[tuple[float, float]]) -> None:
    with ThreadPoolExecutor() as pool:
        results = list(pool.map(longest_wait, [seed] * 3, [1, 2, 3], [stalls] * 3))
    print(f"seed {seed}: the longest waits were", *(f"{wait:.1f}" for wait, _ in results))
    wait, report = max(results)
    assert wait <= WAIT_MAX_S, report
