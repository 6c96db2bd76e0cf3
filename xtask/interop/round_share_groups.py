"""Share groups, as Java's consumer, confluent-kafka and Apache Kafka's tools see them."""
import json
import re
from collections import Counter
from typing import Any

from confluent_kafka import AcknowledgeType, ShareConsumer

from harness import PATIENCE_S, bootstrap, case, contains, equal, eventually, main, run
from java_tools import at
from shares import Member, Queue, client_settings


def deliveries(values: Any, count: int = 1) -> list[tuple[int, int]]:
    return [(value, count) for value in values]


@case
def java_accepts_releases_and_rejects() -> None:
    queue = Queue(settings={"share.delivery.count.limit": "2"})
    queue.write(range(4))
    with Member(queue) as member:
        equal(member.take(), deliveries(range(4)))
        member.answer("ACCEPT", "RELEASE", "REJECT", "RELEASE")
        equal(member.take(), deliveries([1, 3], 2))
        member.answer("ACCEPT", "RELEASE")
        queue.write(range(4, 5))
        equal(member.take(), [(4, 1)], "the deliveries after record 3 has reached its limit")
    with Member(queue) as member:
        equal(member.accept(1), [(4, 2)], "the deliveries after a member has left")


@case
def java_members_share_one_batch() -> None:
    queue = Queue()
    queue.write(range(5))
    with Member(queue, limit=2) as first:
        equal(first.take(), deliveries([0, 1]))
        with Member(queue, limit=3) as second:
            equal(second.accept(3), deliveries([2, 3, 4]))
        first.answer("ACCEPT", "ACCEPT")


@case
def java_renews_one_lock_while_a_later_one_expires() -> None:
    queue = Queue(settings={"share.record.lock.duration.ms": "6000"})
    queue.write(range(2))
    with Member(queue, limit=1) as renewing:
        equal(renewing.take(), [(0, 1)])
        with Member(queue, limit=1) as late:
            def renew_until(member: Member, wanted: tuple[int, int]) -> None:
                def check() -> None:
                    renewing.answer("RENEW")
                    equal(renewing.take(), [(0, 1)], "the renewed record")
                    equal(member.poll(), [wanted])

                eventually(check)

            renew_until(late, (1, 1))
            with Member(queue) as heir:
                renew_until(heir, (1, 2))
                equal(late.do("ack", "ACCEPT"), ["InvalidRecordStateException"])
                heir.answer("ACCEPT")
        renewing.answer("ACCEPT")


@case
def java_reads_only_committed_records() -> None:
    queue = Queue(3, {"share.isolation.level": "read_committed"})
    queue.write(range(6), commit=False)
    queue.write(range(6, 12), commit=True)
    # After a fetch that brings only transaction markers, Java fetches no more until its next poll.
    with Member(queue, poll_ms=200) as member:
        equal(sorted(member.accept(6)), deliveries(range(6, 12)))


@case
def confluent_kafka_gets_released_records_again() -> None:
    queue, found = Queue(6), []
    queue.write(range(300))
    wanted = sorted(deliveries(range(300)) + deliveries(range(1, 300, 3), 2))
    settings = {**client_settings(queue.at), "group.id": queue.group, "share.acknowledgement.mode": "explicit"}
    types = [AcknowledgeType.ACCEPT, AcknowledgeType.RELEASE, AcknowledgeType.REJECT]
    with ShareConsumer(settings) as first, ShareConsumer(settings) as second:
        def work() -> None:
            for member in first, second:
                for message in member.poll(0.2):
                    if message.error():
                        raise RuntimeError(message.error())
                    value, count = int(message.value()), message.delivery_count()
                    found.append((value, count))
                    member.acknowledge(message, types[value % 3] if count == 1 else AcknowledgeType.ACCEPT)
                if errors := [error for error in member.commit_sync(PATIENCE_S).values() if error]:
                    raise RuntimeError(errors)
            assert len(found) >= len(wanted), f"only {len(found)} of {len(wanted)} deliveries have come"

        first.subscribe([queue.topic])
        second.subscribe([queue.topic])
        eventually(work)
    equal(sorted(found), wanted)


@case
def the_console_consumer_releases_and_accepts() -> None:
    queue = Queue()
    queue.write(range(1))

    def consume(*words: str) -> list[str]:
        said = at("kafka-console-share-consumer", "--topic", queue.topic, "--group", queue.group, "--max-messages", "1",
                  "--timeout-ms", str(1000 * PATIENCE_S), "--formatter-property", "print.delivery=true", *words)
        return [line for line in said.splitlines() if line.startswith("Delivery:")]

    equal(consume("--release"), ["Delivery:1\t0"])
    equal(consume(), ["Delivery:2\t0"])
    queue.write(range(1, 2))
    with Member(queue) as member:
        equal(member.accept(1), [(1, 1)])


def share_groups(queue: Queue, *words: str, fails: bool = False) -> str:
    return at("kafka-share-groups", "--group", queue.group, *words, fails=fails)


def table(text: str, queue: Queue, *columns: str) -> list[list[str]]:
    """Gives these columns of the group's rows."""
    lines = [line for line in re.sub(r" +\(", "(", text).splitlines() if line.startswith(("GROUP ", queue.group))]
    assert lines, f"no table in {text!r}"
    header, *rows = [line.split() for line in lines]
    return sorted([row[header.index(column)] for column in columns] for row in rows)


def offsets(queue: Queue) -> list[list[str]]:
    return table(share_groups(queue, "--describe", "--offsets", "--verbose"), queue, "TOPIC", "START-OFFSET", "LAG")


@case
def the_tool_describes_a_group_and_protects_it_while_it_has_members() -> None:
    queue = Queue()
    queue.write(range(5))
    with Member(queue) as member:
        member.take()
        member.answer("RELEASE", "ACCEPT", "REJECT", "RELEASE", "RELEASE")
        equal(table(at("kafka-share-groups", "--list", "--state"), queue, "STATE"), [["Stable"]])
        equal(table(at("kafka-groups", "--list"), queue, "TYPE", "PROTOCOL"), [["Share", "share"]])
        equal(table(share_groups(queue, "--describe", "--state", "--verbose"), queue, "STATE", "#MEMBERS"), [["Stable", "1"]])
        members = share_groups(queue, "--describe", "--members", "--verbose")
        equal(table(members, queue, "CLIENT-ID", "ASSIGNMENT"), [["java-member", f"{queue.topic}:0"]])
        contains(share_groups(queue, "--reset-offsets", "--all-topics", "--to-latest", "--execute", fails=True), "is not empty")
        contains(share_groups(queue, "--delete-offsets", "--topic", queue.topic), "not empty")
        contains(share_groups(queue, "--delete"), "could not be deleted")
        equal(offsets(queue), [[queue.topic, "0", "3"]])


@case
def the_tool_resets_and_deletes() -> None:
    queue = Queue()

    def reset(*words: str) -> list[list[str]]:
        return table(share_groups(queue, "--reset-offsets", *words), queue, "NEW-OFFSET")

    def must_deliver(values: range) -> None:
        with Member(queue) as member:
            equal(member.accept(len(values)), deliveries(values))

    queue.write(range(3))
    must_deliver(range(3))
    equal(reset("--all-topics", "--to-datetime", "2020-01-01T00:00:00.000", "--dry-run"), [["0"]])
    equal(reset("--topic", queue.topic, "--to-earliest", "--execute"), [["0"]])
    equal(offsets(queue), [[queue.topic, "0", "3"]])
    must_deliver(range(3))
    queue.write(range(3, 5))
    equal(reset("--all-topics", "--to-latest", "--execute"), [["5"]])
    queue.write(range(5, 6))
    must_deliver(range(5, 6))
    contains(share_groups(queue, "--delete-offsets", "--topic", queue.topic), "Successful")
    must_deliver(range(6))
    contains(share_groups(queue, "--delete"), "was successful")
    equal(queue.group in at("kafka-share-groups", "--list"), False, "whether the group is listed")


def formatted(name: str, formatter: str, queue: Queue) -> list[Any]:
    """Formats all records of an internal topic, and gives those of the group."""
    counts = Counter(run(["kcat", "-b", bootstrap(), "-C", "-t", name, "-e", "-q", "-f", "%p\n"]).split())
    found: list[Any] = []
    # With one count for the whole topic, a newer record of one partition could displace the last one of another.
    for partition, count in counts.items():
        said = at("kafka-console-consumer", "--topic", name, "--partition", partition, "--offset", "earliest", "--max-messages", str(count),
                  "--formatter", f"org.apache.kafka.tools.consumer.{formatter}", "--timeout-ms", str(1000 * PATIENCE_S))
        assert "Exception" not in said, said[-1500:]
        records = "".join(re.findall(r"\{.*\}", said)).replace('}{"key"', '},{"key"')
        found += json.loads(f"[{records}]")
    return [one for one in found if one["key"]["data"]["groupId"] == queue.group]


@case
def the_formatters_read_the_internal_topics() -> None:
    queue = Queue()
    queue.write(range(3))
    with Member(queue) as member:
        member.take()
        member.answer("RELEASE", "ACCEPT", "REJECT")
        records = formatted("__consumer_offsets", "ShareGroupMessageFormatter", queue)
        states = formatted("__share_group_state", "group.share.ShareGroupStateMessageFormatter", queue)
    last = {one["key"]["type"]: one["value"]["data"] for one in records}
    equal(sorted(last), [10, 11, 12, 13, 14, 15], "the types of the group's records")
    equal((last[10]["clientId"], last[10]["subscribedTopicNames"]), ("java-member", [queue.topic]))
    (initialized,) = last[15]["initializedTopics"]
    equal((initialized["topicName"], initialized["partitions"]), (queue.topic, [0]))
    assigned = [{"topicId": initialized["topicId"], "partitions": [0]}]
    equal((last[13]["topicPartitions"], last[14]["assignedPartitions"]), (assigned, assigned))
    equal({(one["key"]["data"]["topicId"], one["key"]["data"]["partition"]) for one in states}, {(initialized["topicId"], 0)})
    state = states[-1]["value"]["data"]
    found = [(offset, batch["deliveryState"], batch["deliveryCount"])
             for batch in state["stateBatches"] for offset in range(batch["firstOffset"], batch["lastOffset"] + 1)]
    # Available, acknowledged and archived.
    equal((state["startOffset"], state["deliveryCompleteCount"], found), (0, 2, [(0, 0, 1), (1, 2, 1), (2, 4, 1)]))


if __name__ == "__main__":
    main()
