"""Commands for a cluster that many tests share, and the choice of faults."""

import asyncio
import json
import socket
import struct
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from threading import Event

import pytest
from aiokafka import AIOKafkaProducer
from aiokafka.admin import AIOKafkaAdminClient
from clients import (
    PATIENCE_S,
    POLL_S,
    TOPIC,
    eventually,
    new_admin,
    new_consumer,
    new_producer,
    produce,
    send,
)
from confluent_kafka import (
    Consumer,
    KafkaError,
    KafkaException,
    Producer,
    TopicPartition,
)
from headwater import Cluster, ClusterError
from kafka import KafkaProducer
from kafka.errors import TopicAuthorizationFailedError

IDEMPOTENT = {"enable.idempotence": True}
SESSION_TIMEOUT_MS = 45_000


def faults_of_a_producer(cluster: Cluster, requests: int = 12) -> list[str]:
    producer = new_producer(cluster, IDEMPOTENT)
    for _ in range(requests):
        send(producer)
    return [fault.text for fault in cluster.faults()]


def groups(cluster: Cluster) -> list[str]:
    admin = new_admin(cluster)
    return [group.group_id for group in admin.list_consumer_groups().result().valid]


@pytest.mark.kafka(faults=7)
def test_a_name_repeats_its_faults_also_after_stop_faults(kafka: Cluster) -> None:
    kafka.create_topic(TOPIC)
    lists = []
    for name in ("first", "second", "first"):
        kafka.begin_test(name)
        lists.append(faults_of_a_producer(kafka))
        kafka.stop_faults()
    assert lists[0] == lists[2] != lists[1] != []


@pytest.mark.kafka(brokers=3, faults=7, fault_kinds="restart")
def test_only_the_chosen_kinds_occur(kafka: Cluster) -> None:
    kafka.create_topic(TOPIC)
    faults_of_a_producer(kafka, 2)
    assert [fault.kind for fault in kafka.faults()] == ["restart"]
    kafka.set_fault_kinds("all,-restart,-lose_response")
    kafka.begin_test("next")
    faults_of_a_producer(kafka)
    assert {fault.kind for fault in kafka.faults()} == {"move_leader"}
    assert "fault kinds: refuse,expel_member,move_leader\n" in kafka.report()
    with pytest.raises(ClusterError, match="unknown kind of fault `crash`"):
        kafka.set_fault_kinds("crash")


def test_kinds_that_cannot_occur_are_an_error() -> None:
    with pytest.raises(ClusterError, match="the faults restart need 3 or more brokers"):
        Cluster(faults=7, fault_kinds="restart")


@pytest.mark.kafka(faults=7)
def test_aiokafka_does_not_weaken_the_faults_of_other_clients(kafka: Cluster) -> None:
    async def connect() -> None:
        admin = AIOKafkaAdminClient(bootstrap_servers=kafka.bootstrap_servers)
        await admin.start()
        await admin.close()

    asyncio.run(connect())
    kafka.create_topic(TOPIC)
    with new_consumer(kafka) as consumer:
        for offset in range(2):
            consumer.commit(offsets=[TopicPartition(TOPIC, 0, offset)], asynchronous=False)
    assert [fault.kind for fault in kafka.faults()] == ["lose_response"]


@pytest.mark.kafka(brokers=2, faults=7)
def test_the_report_marks_the_milder_faults_of_aiokafka(kafka: Cluster) -> None:
    async def transact() -> None:
        async with AIOKafkaProducer(bootstrap_servers=kafka.bootstrap_servers, transactional_id="a") as producer, producer.transaction():
            for _ in range(2):
                await producer.send_and_wait(TOPIC, b"order")

    kafka.create_topic(TOPIC)
    asyncio.run(asyncio.wait_for(transact(), PATIENCE_S))
    assert kafka.faults()[0].text.endswith("(a milder fault for aiokafka)")


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
@pytest.mark.kafka(brokers=2, faults=7, fault_kinds="move_leader:OffsetCommit")
def test_a_member_that_cannot_leave_after_a_fault_is_removed(kafka: Cluster, protocol: str) -> None:
    kafka.create_topic(TOPIC)
    settings = {"group.id": "billing", "group.protocol": protocol, "enable.auto.commit": False}
    with closing(Consumer({**kafka.client_properties, **settings})) as member:
        member.subscribe([TOPIC])
        eventually(lambda: member.poll(0) or member.assignment())
        # The member behaves as if it did not find the next coordinator.
        for api in ("Heartbeat", "ConsumerGroupHeartbeat", "LeaveGroup"):
            kafka.refuse(api, "NOT_COORDINATOR", 1_000_000)
        with closing(Consumer({**kafka.client_properties, "group.id": "other"})) as other:
            eventually(lambda: other.commit(offsets=[TopicPartition(TOPIC, 0, 0)], asynchronous=False) and kafka.faults())
        eventually(lambda: len(kafka.faults()) == 2)
        moved, removed = kafka.faults()
        assert "did not return after a fault" in removed.text and removed.at_ms - moved.at_ms < SESSION_TIMEOUT_MS / 2


def metadata_error(cluster: Cluster) -> int:
    """Sends one request of version 1. librdkafka would repeat it when it drops its bootstrap connection."""
    host, port = cluster.bootstrap_servers.rsplit(":", 1)
    name = struct.pack(">h", len(TOPIC)) + TOPIC.encode()
    request = struct.pack(">hhih4si", 3, 1, 0, 4, b"test", 1) + name
    with socket.create_connection((host, int(port)), PATIENCE_S) as connection, connection.makefile("rb") as stream:
        connection.sendall(struct.pack(">i", len(request)) + request)
        response = stream.read(int.from_bytes(stream.read(4), "big"))
    return int.from_bytes(response[:response.index(name)][-2:], "big")


@pytest.mark.parametrize(("options", "is_known"), [
    ({}, False), ({"auto_topics": "instant"}, True), ({"faults": 7}, False), ({"faults": 7, "auto_topics": "instant"}, True),
])
def test_the_first_metadata_response_lacks_a_new_topic_as_in_kafka(options: dict[str, object], is_known: bool) -> None:
    with Cluster(**options) as cluster:
        assert metadata_error(cluster) == (0 if is_known else KafkaError.UNKNOWN_TOPIC_OR_PART)
        eventually(lambda: metadata_error(cluster) == 0)


@pytest.mark.kafka(brokers=3, settings={"default.replication.factor": 1})
def test_a_missing_leader_does_not_name_all_brokers(kafka: Cluster) -> None:
    kafka.create_topic(TOPIC)
    kafka.cut_connections(None)
    kafka.kill(kafka.leader(TOPIC))
    for call in (kafka.kill, kafka.stop, kafka.pause, lambda it: kafka.set_disk("full", broker=it), lambda it: kafka.delay(1, it)):
        with pytest.raises(ClusterError, match="without a leader"):
            call(kafka.leader(TOPIC))
    kafka.start()
    assert produce(kafka) == 0


def test_the_report_lists_manual_faults_and_their_use(kafka: Cluster) -> None:
    kafka.create_topic(TOPIC)
    kafka.cut_connections()
    kafka.restart(1)
    kafka.refuse("Produce", "NOT_ENOUGH_REPLICAS", 2)
    kafka.lose_response("Fetch")
    produce(kafka)
    kafka.stop_faults()
    pytest.LineMatcher(kafka.report().splitlines()).fnmatch_lines([
        "* ms  cut_connections (manual): all brokers",
        "* ms  restart (manual): broker 1",
        "* ms  refuse (manual): Produce with NOT_ENOUGH_REPLICAS, used 2 of 2",
        "* ms  lose_response (manual): Fetch, used 0 of 1",
    ], consecutive=True)
    assert kafka.unused_faults() == ["lose_response: Fetch"]
    kafka.begin_test("next")
    assert "(manual)" not in kafka.report()


def test_a_refusal_for_one_topic_spares_the_other_in_the_same_request(kafka: Cluster) -> None:
    for topic in (TOPIC, "other"):
        kafka.create_topic(topic)
    kafka.refuse("Produce", "TOPIC_AUTHORIZATION_FAILED", topic=TOPIC)
    with KafkaProducer(bootstrap_servers=kafka.bootstrap_servers, linger_ms=1000, enable_idempotence=False) as producer:
        assert producer.send("other", b"alone").get(PATIENCE_S).offset == 0
        refused, spared = producer.send(TOPIC, b"order"), producer.send("other", b"together")
        assert spared.get(PATIENCE_S).offset == 1
        with pytest.raises(TopicAuthorizationFailedError):
            refused.get(PATIENCE_S)
    with pytest.raises(ClusterError, match="`topic` works only with"):
        kafka.refuse("Heartbeat", "NOT_COORDINATOR", topic=TOPIC)


@pytest.mark.parametrize("api", ["Fetch", "ListOffsets", "OffsetCommit"])
def test_a_consumers_request_is_refused_only_for_its_topic(kafka: Cluster, api: str) -> None:
    def read(topic: str) -> None:
        with new_consumer(kafka) as consumer:
            consumer.assign([TopicPartition(topic, 0)])
            if error := (record := consumer.poll(PATIENCE_S)).error():
                raise KafkaException(error)
            consumer.commit(record, asynchronous=False)

    producer = new_producer(kafka)
    for topic in (TOPIC, "other"):
        producer.produce(topic, b"order")
    producer.flush()
    kafka.refuse(api, "TOPIC_AUTHORIZATION_FAILED", 1000, topic=TOPIC)
    read("other")
    with pytest.raises(KafkaException, match="TOPIC_AUTHORIZATION_FAILED"):
        read(TOPIC)


@pytest.mark.kafka(brokers=3, registry=True)
def test_a_reset_ends_the_faults_and_deletes_topics_and_groups(kafka: Cluster) -> None:
    produce(kafka)
    with new_consumer(kafka) as consumer:
        consumer.subscribe([TOPIC])
        consumer.commit(consumer.poll(PATIENCE_S), asynchronous=False)
    kafka.refuse("Produce", "INVALID_RECORD")
    kafka.kill(1)
    kafka.pause(2)
    kafka.set_disk("full", 3)
    kafka.reset()
    assert [name for name in new_admin(kafka).list_topics(timeout=PATIENCE_S).topics if not name.startswith("__")] == ["_schemas"]
    assert "billing" not in groups(kafka)
    assert produce(kafka) == 0


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_the_wait_for_a_group_ends_when_its_members_have_their_partitions(kafka: Cluster, protocol: str) -> None:
    def consume() -> None:
        with closing(Consumer({**kafka.client_properties, "group.id": "billing", "group.protocol": protocol})) as consumer:
            consumer.subscribe([TOPIC])
            while not done.is_set():
                consumer.poll(POLL_S)

    kafka.create_topic(TOPIC, 2)
    with pytest.raises(ClusterError, match="timed out .* group billing; members: 0"):
        kafka.wait_for_assignment("billing", timeout_ms=1)
    done, admin = Event(), new_admin(kafka)
    with ThreadPoolExecutor() as pool:
        try:
            pool.submit(consume), pool.submit(consume)
            ids = kafka.wait_for_assignment("billing", 2)
            members = admin.describe_consumer_groups(["billing"])["billing"].result().members
        finally:
            done.set()
    assert {it.member_id: len(it.assignment.topic_partitions) for it in members} == dict.fromkeys(ids, 1)


def test_a_cluster_takes_a_port_an_id_security_and_services() -> None:
    with socket.socket() as holder:
        # The bound socket keeps other programs from the port, but not a listener with the same flag.
        holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        holder.bind(("127.0.0.1", 0))
        port = holder.getsockname()[1]
        with Cluster(port=port, first_broker_id=0, sasl=True, tls=True, connect=True, sql=True) as cluster:
            assert cluster.brokers == {0: f"127.0.0.1:{port}"}
            assert cluster.client_properties["security.protocol"].upper() == "SASL_SSL"
            assert cluster.environment["KAFKA_BOOTSTRAP_SERVERS"] == cluster.bootstrap_servers
            assert send(Producer(cluster.client_properties)) == 0
            assert json.load(urllib.request.urlopen(f"{cluster.connect_url}/connectors", timeout=PATIENCE_S)) == []
            assert "KsqlServerInfo" in json.load(urllib.request.urlopen(f"{cluster.sql_url}/info", timeout=PATIENCE_S))
