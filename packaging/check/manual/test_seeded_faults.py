"""Seeded faults expose faulty applications, and correct ones survive them. The oracle is the list of orders."""
import os

import pytest
import shop

ORDERS = [b"order %d" % number for number in range(20)]
# Each seed takes several seconds. Run 20 or more after a change to the faults.
SEEDS = range(1, 1 + int(os.environ.get("FAULT_SEEDS", "5")))


def clusters(brokers, seeds):
    return [pytest.param(seed, id=f"{brokers}-brokers-seed-{seed}", marks=pytest.mark.kafka(brokers=brokers, faults=seed))
            for seed in seeds]


FEW_SEEDS = clusters(3, [1]) + clusters(1, [2])


def publish(kafka, *, idempotent):
    shop.publish(kafka.bootstrap_servers, [*ORDERS, shop.END], idempotent=idempotent)


def stored(kafka, topic):
    kafka.stop_faults()
    with shop.subscribe(kafka.bootstrap_servers, "audit", topic) as consumer:
        return [record.value() for record in shop.until_end(consumer)]


@pytest.mark.kafka(brokers=3, faults=None)
@pytest.mark.parametrize("faulty", [False, True])
def test_all_applications_pass_without_faults(kafka, faulty):
    publish(kafka, idempotent=not faulty)
    assert shop.bill(kafka.bootstrap_servers, commit_first=faulty) == set(ORDERS)
    assert stored(kafka, "orders") == ORDERS


@pytest.mark.parametrize("seed", FEW_SEEDS)
def test_a_producer_without_idempotence_duplicates_orders(kafka, seed):
    publish(kafka, idempotent=False)
    orders = stored(kafka, "orders")
    assert set(orders) == set(ORDERS)
    assert len(orders) > len(ORDERS)


@pytest.mark.parametrize("seed", FEW_SEEDS)
def test_a_consumer_that_commits_first_loses_orders(kafka, seed):
    publish(kafka, idempotent=True)
    billed = shop.bill(kafka.bootstrap_servers, commit_first=True)
    assert stored(kafka, "orders") == ORDERS
    # A second run, now without faults, gets any order that was only delayed.
    billed |= shop.bill(kafka.bootstrap_servers, commit_first=True)
    assert billed < set(ORDERS)


@pytest.mark.parametrize("seed", clusters(3, SEEDS) + clusters(1, [1]))
def test_the_corrected_applications_survive(kafka, seed):
    publish(kafka, idempotent=True)
    assert shop.bill(kafka.bootstrap_servers, commit_first=False) == set(ORDERS)
    assert stored(kafka, "orders") == ORDERS
    assert {"lose_response", "expel_member"} <= {fault.kind for fault in kafka.faults()}


@pytest.mark.kafka(brokers=3, faults=4)
def test_a_member_with_the_consumer_protocol_survives(kafka):
    publish(kafka, idempotent=True)
    assert shop.bill(kafka.bootstrap_servers, commit_first=False, protocol="consumer") == set(ORDERS)


@pytest.mark.kafka(brokers=3, faults=5)
def test_transactions_copy_each_order_once(kafka):
    publish(kafka, idempotent=True)
    shop.invoice(kafka.bootstrap_servers)
    assert stored(kafka, "invoices") == ORDERS
