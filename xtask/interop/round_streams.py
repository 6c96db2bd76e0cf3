"""Kafka Streams joins and counts with `exactly_once_v2` while it and a node are killed, with ACLs, and across an adoption."""
from contextlib import ExitStack
from types import SimpleNamespace

from closed import acl, alice, closed_broker
from harness import case, contains, equal, eventually, main
from paid_orders import Orders
from processes import Broker, Kafka, command_line, temporary_folder, write_properties
from processes.cluster import PATIENCE_S
from systems import Input, java, new_topic, producer
from under_fire import three_nodes


def join_and_count_through_kills(protocol):
    with three_nodes() as cluster:
        words = java(cluster, "streams")
        orders, writer = Orders([new_topic(cluster) for _ in range(4)]), producer(cluster)
        source = Input(cluster, lambda number: orders.write(writer, number))
        streams = orders.start(cluster, words, protocol)
        streams.wait_for_progress()
        streams.kill_in_a_transaction()
        streams.start()
        streams.wait_for_progress()
        streams.survive_a_killed_coordinator()
        numbers = source.end()
        equal(writer.flush(PATIENCE_S), 0, "unsent records")
        streams.must_give(orders.output(numbers))


@case
def streams_in_a_classic_group_survives_kills():
    join_and_count_through_kills("classic")


@case
def streams_in_a_streams_group_survives_kills():
    join_and_count_through_kills("streams")


def join_and_count_with_the_least_rights(protocol):
    with temporary_folder() as folder, closed_broker(folder) as broker:
        words = java(broker, "streams")
        orders, writer = Orders([new_topic(broker, replicas=1) for _ in range(4)]), producer(broker)
        for operation, name in zip(["read", "read", "write", "write"], orders.topics, strict=True):
            acl(broker, f"add User:alice {operation} topic {name}")
        acl(broker, "add User:alice read group paid-orders")
        acl(broker, "add User:alice write transactional-id paid-orders- --prefix")
        acl(broker, "add User:alice create,read,write,delete topic paid-orders- --prefix")
        source = Input(broker, lambda number: orders.write(writer, number), pause_s=0.05)
        streams = orders.start(broker, words, protocol, alice(folder))
        streams.wait_for_progress()
        streams.kill_in_a_transaction()
        numbers = source.end()
        equal(writer.flush(PATIENCE_S), 0, "unsent records")
        streams.start()
        streams.must_give(orders.output(numbers))
        equal([line for line in broker.said().splitlines() if "access denied" in line], [])
        # This shows that the application has run as alice.
        acl(broker, "remove User:alice --all")
        eventually(lambda: contains(streams.said(), "AuthorizationException"))


@case
def streams_in_a_classic_group_runs_over_sasl_ssl_with_the_least_rights():
    join_and_count_with_the_least_rights("classic")


@case
def streams_in_a_streams_group_runs_over_sasl_ssl_with_the_least_rights():
    join_and_count_with_the_least_rights("streams")


@case
def a_streams_group_of_apache_kafka_goes_on_after_its_adoption():
    with temporary_folder() as folder, ExitStack() as at_end:
        node = SimpleNamespace(folder=folder, at_end=at_end, at=None)
        words = java(node, "streams")

        def process(numbers):
            writer = producer(node)
            for number in numbers:
                orders.write(writer, number)
            equal(writer.flush(PATIENCE_S), 0, "unsent records")
            streams = orders.start(node, words, "streams")
            streams.must_give(orders.output(range(numbers.stop)))
            streams.kill()

        def group():
            return command_line("-b", node.at, "streams", "describe", "paid-orders")["groups"]

        with Kafka(node.folder / "kafka") as kafka:
            node.at = kafka.at
            orders = Orders([new_topic(node, replicas=1) for _ in range(4)])
            process(range(500))
            left = group()
        with Broker(folder).serving() as broker:
            equal(broker.stop(), 0)
        command_line("log", "adopt", kafka.folder / "data-1", "--data", node.folder / "data", "--groups", "--transactions", "--execute")
        with Broker(folder).serving() as broker:
            node.at = broker.at
            equal(group(), left)
            process(range(500, 1_000))


@case
def a_static_member_returns_to_its_tasks_as_on_apache_kafka():
    with temporary_folder() as folder, ExitStack() as at_end:
        node = SimpleNamespace(folder=folder, at_end=at_end, at=None)
        words = java(node, "streams")
        write_properties(folder / "static.properties", {"group.instance.id": "pod-0"})

        def process(numbers: range) -> tuple[int, list[str]]:
            """Runs the application and closes it. Gives the group's epoch, and the tasks of the member that is away."""
            writer = producer(node)
            for number in numbers:
                orders.write(writer, number)
            equal(writer.flush(PATIENCE_S), 0, "unsent records")
            streams = orders.start(node, words, "streams", folder / "static.properties")
            streams.must_give(orders.output(range(numbers.stop)))
            streams.stop()
            [group] = command_line("-b", node.at, "streams", "describe", "paid-orders")["groups"]
            equal([member["epoch"] for member in group["members"]], [-2], "the members' epochs")
            return group["epoch"], group["members"][0]["active"]

        with Kafka(folder / "kafka") as kafka:
            node.at = kafka.at
            orders = Orders([new_topic(node, replicas=1) for _ in range(4)])
            left = process(range(100))
        with Broker(folder).serving() as broker:
            equal(broker.stop(), 0)
        command_line("log", "adopt", kafka.folder / "data-1", "--data", folder / "data", "--groups", "--transactions", "--execute")
        with Broker(folder).serving() as broker:
            node.at = broker.at
            equal(process(range(100, 200)), left)


if __name__ == "__main__":
    main()
