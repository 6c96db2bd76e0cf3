"""Kafka Streams joins and counts with `exactly_once_v2` while it and a node are killed."""
import time
from collections import Counter

from harness import case, equal, main
from java_tools import SCRATCH
from systems import Input, System, committed, java, new_topic, producer
from under_fire import PATIENCE_S, three_nodes

CUSTOMERS = 7
# The size of the windows in `PaidOrders.java`.
WINDOW_MS = 1_000


def join_and_count_through_kills(protocol):
    with three_nodes() as cluster:
        words = java(cluster, "streams")
        orders, payments, paid, counts = (new_topic(cluster) for _ in range(4))
        writer, began_ms = producer(cluster), int(time.time() * 1000)

        def time_ms(number):
            return began_ms + 10 * number

        def is_paid(number):
            return number % 5 != 0

        def write(number):
            writer.produce(orders, f"customer-{number % CUSTOMERS}", str(number), timestamp=time_ms(number))
            # A payment follows 50 orders later, so a kill leaves orders that wait in the join's store.
            if number >= 50 and is_paid(number - 50):
                writer.produce(payments, f"payment-{number - 50}", str(number - 50), timestamp=time_ms(number))

        source = Input(cluster, write)
        streams = System(cluster, [*words, "PaidOrders", cluster.at, protocol, orders, payments, paid, counts],
                         lambda: committed(cluster, paid, counts))
        streams.wait_for_progress()
        streams.kill_in_a_transaction()
        streams.start()
        streams.wait_for_progress()
        streams.survive_a_killed_coordinator()
        numbers = source.end()
        equal(writer.flush(PATIENCE_S), 0, "unsent records")

        wanted, counted = [], Counter()
        for number in filter(is_paid, numbers[:-50]):
            customer = f"customer-{number % CUSTOMERS}"
            window = f"{customer} {time_ms(number + 50) // WINDOW_MS * WINDOW_MS}"
            counted[window] += 1
            wanted += [f"{customer} payment-{number}", f"{window} {counted[window]}"]
        streams.must_give(wanted)


@case
def streams_in_a_classic_group_survives_kills():
    join_and_count_through_kills("classic")


@case
def streams_in_a_streams_group_survives_kills():
    join_and_count_through_kills("streams")


if __name__ == "__main__":
    main(SCRATCH.cleanup)
