"""Each method of `Cluster` has its effect on a real client."""

import socket
import time

import pytest
from clients import (
    PATIENCE_S,
    TOPIC,
    config,
    eventually,
    new_admin,
    new_consumer,
    new_producer,
    partitions,
    produce,
    send,
    watermarks,
)
from confluent_kafka import KafkaException
from headwater import ClusterError

DAY_MS = 86_400_000
NO_RETRY = {"retries": 0}


@pytest.fixture(autouse=True)
def topic(kafka):
    kafka.create_topic(TOPIC, 2, {"retention.ms": DAY_MS, "preallocate": False})


def connect(address):
    return socket.create_connection(tuple(address.split(":")), PATIENCE_S)


def join(consumer):
    consumer.subscribe([TOPIC])
    eventually(lambda: consumer.poll(0) or consumer.assignment())
    return consumer.memberid()


def members(kafka):
    admin = new_admin(kafka)
    return [member.member_id for member in admin.describe_consumer_groups(["billing"])["billing"].result().members]


def test_topics_groups_and_brokers_get_their_configs(kafka):
    assert len(partitions(kafka)) == 2
    assert config(kafka, "topic", TOPIC, "retention.ms") == str(DAY_MS)
    kafka.set_group_config("billing", "consumer.session.timeout.ms", 50_000)
    assert config(kafka, "group", "billing", "consumer.session.timeout.ms") == "50000"
    kafka.set("num.partitions", 4)
    kafka.restart()
    assert config(kafka, "broker", "1", "num.partitions") == "4"


@pytest.mark.parametrize("method", ["kill", "stop"])
def test_a_stopped_broker_starts_with_its_records(kafka, method):
    produce(kafka)
    getattr(kafka, method)(1)
    with pytest.raises(ConnectionRefusedError):
        connect(kafka.brokers[1])
    kafka.start()
    assert produce(kafka) == 1


@pytest.mark.kafka(brokers=3, settings={"default.replication.factor": 1})
@pytest.mark.parametrize(("fault", "leader"), [("kill", 1), ("lose_disk", None)])
def test_a_single_replica_survives_a_crash_but_not_a_lost_disk(kafka, fault, leader):
    produce(kafka)
    kafka.move_leader(TOPIC, 0, 1)
    getattr(kafka, fault)(1)
    kafka.start()
    assert kafka.leader(TOPIC) == leader


@pytest.mark.kafka(brokers=3)
def test_a_lost_disk_is_refilled_from_the_other_brokers(kafka):
    produce(kafka)
    kafka.lose_disk(1)
    with pytest.raises(ConnectionRefusedError):
        connect(kafka.brokers[1])
    kafka.start()
    assert kafka.move_leader(TOPIC, 0, 1) == 1
    assert produce(kafka) == 1


@pytest.mark.kafka(brokers=3)
def test_a_restarted_follower_catches_up_and_can_lead(kafka):
    leader = kafka.leader(TOPIC, 1)
    assert leader == partitions(kafka)[1].leader
    follower = leader % 3 + 1
    kafka.stop(follower)
    produce(kafka)
    kafka.restart(follower)
    kafka.wait_until_in_sync()
    assert sorted(partitions(kafka)[1].isrs) == [1, 2, 3]
    assert kafka.move_leader(TOPIC, 1, follower) == follower == partitions(kafka)[1].leader
    assert follower != kafka.move_leader(TOPIC, 1) == partitions(kafka)[1].leader


@pytest.mark.parametrize(
    ("begin", "end"),
    [(lambda it: it.pause(), lambda it: it.resume()), (lambda it: it.delay(PATIENCE_S * 1000), lambda it: it.delay(0))],
    ids=["pause", "delay"],
)
def test_a_client_times_out_until_the_fault_ends(kafka, begin, end):
    begin(kafka)
    with pytest.raises(KafkaException):
        new_admin(kafka).list_topics(timeout=0.5)
    end(kafka)
    assert produce(kafka) == 0


def test_connections_are_cut(kafka):
    with connect(kafka.brokers[1]) as connection:
        # The broker accepts in order, so it has accepted the earlier connection too.
        produce(kafka)
        kafka.cut_connections()
        assert connection.recv(1) == b""


def test_a_full_disk_rejects_records(kafka):
    produce(kafka)
    kafka.set_disk("full")
    with pytest.raises(KafkaException, match="STORAGE_ERROR"):
        produce(kafka, NO_RETRY)
    kafka.set_disk("working")
    assert produce(kafka) == 1


def test_refused_requests_have_no_effect(kafka):
    kafka.refuse("Produce", "NOT_ENOUGH_REPLICAS", 2)
    for _ in range(2):
        with pytest.raises(KafkaException, match="NOT_ENOUGH_REPLICAS"):
            produce(kafka, NO_RETRY)
    assert produce(kafka, NO_RETRY) == 0


def test_a_lost_response_duplicates_a_record(kafka):
    kafka.lose_response("Produce")
    produce(kafka, {"enable.idempotence": False})
    assert watermarks(kafka) == (0, 2)


def test_an_expelled_member_leaves_its_group(kafka):
    with new_consumer(kafka) as consumer:
        member = join(consumer)
        assert kafka.expel_member("billing") == member
        assert member not in members(kafka)


def test_advancing_the_clock_expires_members(kafka):
    with new_consumer(kafka) as consumer:
        member = join(consumer)
        assert members(kafka) == [member]
        kafka.advance(DAY_MS)
        assert member not in members(kafka)


def test_after_advancing_retention_keeps_only_records_with_the_brokers_time(kafka):
    assert round((kafka.advance(2 * DAY_MS) - time.time() * 1000) / DAY_MS) == 2
    produce(kafka)
    kafka.advance(DAY_MS // 2)
    assert watermarks(kafka) == (1, 1)
    produce(kafka, timestamp=kafka.now())
    kafka.advance(DAY_MS // 2)
    assert watermarks(kafka) == (1, 2)


@pytest.mark.kafka(faults=0)
def test_seeded_faults_are_listed_and_can_be_stopped(kafka):
    producer = new_producer(kafka, {"enable.idempotence": True})
    for _ in range(3):
        send(producer)
    kafka.stop_faults()
    faults = kafka.faults()
    assert faults[0].kind == "lose_response"
    producer = new_producer(kafka, NO_RETRY)
    assert [send(producer) for _ in range(30)] == list(range(3, 33))
    assert kafka.faults() == faults


def test_wrong_commands_leave_the_cluster_usable(kafka):
    for method, arguments, reason in [
        (kafka.kill, [7], "7"),
        (kafka.refuse, ["Prodcue", "NOT_ENOUGH_REPLICAS"], "Prodcue"),
        (kafka.set, ["num.partitions", "many"], "num.partitions"),
        (kafka.set, ["num.partitions", None], "not None"),
        (kafka.advance, [-1], "-1"),
        (kafka.create_topic, [b"bytes"], "invalid argument"),
        (kafka.create_topic, ["\ud800"], None),
        (kafka.create_topic, ["x" * 2_000_000], None),
    ]:
        with pytest.raises(ClusterError, match=reason):
            method(*arguments)
    assert kafka.leader(TOPIC) == 1
    assert produce(kafka) == 0
