"""Apache Kafka's own programs use transactions: its copier through kills, its tools, and a folder that it has left."""

from confluent_kafka import Producer

from brokers import kcat
from folders import dump_log
from harness import case, contains, equal, eventually, main, same_records, topic
from java_tools import tool
from processes import Broker, Kafka, command_line, temporary_folder
from processes.cluster import PATIENCE_S
from under_fire import Client, three_nodes

RECORDS = 100_000
KILLS = 20


def committed(at, name):
    words = ["-C", "-t", name, "-p", "0", "-e", "-q", "-o", "beginning", "-X", "isolation.level=read_committed"]
    return kcat(at, *words).split()


def copy_through_kills(version, *words):
    """Kills the copier and a node in turn. The output must equal the input."""
    with three_nodes() as cluster:
        source, target = topic(), topic()
        for name in source, target:
            command_line("-b", cluster.at, "topic", "create", name, "-p", "1", "--replication-factor", "3")
        if version < 2:
            tool("kafka-features", "--bootstrap-server", cluster.at, "downgrade", "--feature", f"transaction.version={version}")
        values = [str(number) for number in range(RECORDS)]
        kcat(cluster.at, "-P", "-t", source, "-X", "enable.idempotence=true", text_in="\n".join(values) + "\n")

        def start():
            return cluster.at_end.enter_context(Client(
                "kafka-transactional-message-copier", "--broker-list", cluster.at, "--input-topic", source,
                "--input-partition", "0", "--output-topic", target, "--transactional-id", "copier", "--consumer-group", "copier",
                "--transaction-size", "100", "--enable-random-aborts", *words))

        def wait_for_commits(copier):
            def commits():
                return sum(event.get("stage") == "ProcessLoop" for event in copier.events)

            before = commits()
            copier.wait_until(lambda: equal(commits() > before + 10, True, "progress"))

        copier = start()
        for kill in range(KILLS):
            wait_for_commits(copier)
            if kill % 2:
                copier.process.kill()
                copier = start()
            else:
                node = kill // 2 % 3 + 1
                cluster.kill(node)
                wait_for_commits(copier)
                # The copier must not finish while the node comes back.
                copier.freeze()
                cluster.start(node)
                copier.thaw()
        equal(copier.process.wait(5 * PATIENCE_S), 0, "the copier's exit status")
        eventually(lambda: same_records(committed(cluster.at, target), values, "the copy"))
        # The copier has no option for its group protocol, so the reader has the newer one.
        read = tool("kafka-console-consumer", "--bootstrap-server", cluster.at, "--topic", target, "--from-beginning",
                    "--isolation-level", "read_committed", "--command-property", "group.protocol=consumer", "--max-messages", str(RECORDS))
        same_records([line for line in read.splitlines() if line.isdigit()], values, "the copy, read by a consumer group")


@case
def a_copier_of_the_second_protocol_survives_kills():
    copy_through_kills(2, "--group-mode", "--use-group-metadata")


@case
def a_copier_of_the_first_protocol_survives_kills():
    # Without a group a new copier reads its offset before it fences the old one. So it waits for the timeout, at most 60 s.
    copy_through_kills(0, "--transaction-timeout", "20000")


def begin(at, name, value, timeout_ms=60_000):
    """A producer whose open transaction has one record. Its transactional id is the topic's name."""
    producer = Producer({"bootstrap.servers": at, "broker.address.family": "v4", "transactional.id": name,
                         "transaction.timeout.ms": timeout_ms, "log_level": 0})
    producer.init_transactions(PATIENCE_S)
    producer.begin_transaction()
    producer.produce(name, value, partition=0)
    equal(producer.flush(PATIENCE_S), 0)
    return producer


@case
def kafkas_tools_inspect_and_end_transactions():
    with temporary_folder() as folder, Broker(folder).serving() as broker:
        name = topic()
        place = ["--topic", name, "--partition", "0"]

        def transactions(*words):
            return tool("kafka-transactions", "--bootstrap-server", broker.at, *words)

        producers = [begin(broker.at, name, "terminated", 900_000)]
        contains(transactions("list"), name, "Ongoing")
        contains(transactions("describe", "--transactional-id", name), "Ongoing", f"{name}-0")
        contains(transactions("describe-producers", *place), "CurrentTransactionStartOffset")
        equal(name in transactions("find-hanging", "--topic", name, "--max-transaction-timeout", "0"), False, "hanging")
        transactions("forceTerminateTransaction", "--transactionalId", name)
        producers.append(begin(broker.at, name, "aborted", 900_000))
        transactions("abort", *place, "--start-offset", "2")
        kcat(broker.at, "-P", "-t", name, "-p", "0", text_in="plain\n")
        eventually(lambda: equal(committed(broker.at, name), ["plain"]))
        equal(broker.stop(), 0)
        logs = [log for log in broker.data.glob("__transaction_state-*/*.log") if log.stat().st_size]
        said = tool("kafka-dump-log", "--transaction-log-decoder", "--files", ",".join(map(str, logs)))
        contains(said, f'"transactionalId":"{name}"', '"transactionStatus":5')
        equal(dump_log(logs, "--deep-iteration")[1], [])


@case
def our_tools_inspect_kafkas_transactions():
    with temporary_folder() as folder, Kafka(folder / "kafka", "transaction.state.log.num.partitions=1") as kafka:
        name = topic()
        producer = begin(kafka.at, name, "open", 900_000)

        def said(*words):
            return str(command_line("-b", kafka.at, "transaction", *words))

        contains(said("describe", name), name, "Ongoing")
        contains(said("producers", name, "--open"), name)
        equal(name in said("hanging"), False, "a transaction that its coordinator knows hangs")
        producer.commit_transaction(PATIENCE_S)
        eventually(lambda: equal(committed(kafka.at, name), ["open"]))


def adopt(folder):
    """Takes over Kafka's folder, and gives the first offset of the one transaction that is open in it."""
    with Broker(folder).serving() as broker:
        equal(broker.stop(), 0)
    adopted = command_line("log", "adopt", folder / "kafka" / "data-1", "--data", folder / "data", "--transactions", "--execute")
    [open_one] = [one for found in adopted["topics"] for one in found["partitions"][0]["open_transactions"]]
    return open_one["first_offset"]


@case
def a_transaction_that_kafka_left_open_is_ended():
    with temporary_folder() as folder:
        name = topic()
        with Kafka(folder / "kafka", "transaction.state.log.num.partitions=3") as kafka:
            begin(kafka.at, name, "committed").commit_transaction(PATIENCE_S)
            left = begin(kafka.at, name, "open", 10_000)
        equal(adopt(folder), 2)
        with Broker(folder).serving() as broker:
            kcat(broker.at, "-P", "-t", name, "-p", "0", text_in="plain\n")
            eventually(lambda: equal(committed(broker.at, name), ["committed", "plain"]))
            begin(broker.at, name, "later").commit_transaction(PATIENCE_S)
            eventually(lambda: equal(committed(broker.at, name), ["committed", "plain", "later"]))
        del left


def remove_last_batch(partition):
    [segment] = partition.glob("*.log")
    data, start, end = segment.read_bytes(), 0, 0
    while end < len(data):
        # A batch begins with its offset and the length of its rest.
        start, end = end, end + 12 + int.from_bytes(data[end + 8:end + 12], "big")
    segment.write_bytes(data[:start])


@case
def a_commit_that_kafka_had_only_decided_is_completed():
    with temporary_folder() as folder:
        name = topic()
        with Kafka(folder / "kafka", "transaction.state.log.num.partitions=1") as kafka:
            begin(kafka.at, name, "decided", 900_000).commit_transaction(PATIENCE_S)
            eventually(lambda: equal(len(command_line("-b", kafka.at, "transaction", "list", "--state", "CompleteCommit")["transactions"]), 1))
        # As if Kafka had been killed right behind its PrepareCommit.
        for partition in f"{name}-0", "__transaction_state-0":
            remove_last_batch(folder / "kafka" / "data-1" / partition)
        equal(adopt(folder), 0)
        with Broker(folder).serving() as broker:
            eventually(lambda: equal(committed(broker.at, name), ["decided"]))


if __name__ == "__main__":
    main()
