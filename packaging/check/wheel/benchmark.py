"""Prints how soon a cluster is usable. `run FILE.whl --benchmark` runs it under pytest, to include the fixture."""

import statistics
import subprocess
import time
from collections import defaultdict
from contextlib import closing

import pytest
from clients import PATIENCE_S, TOPIC, produce
from confluent_kafka import Consumer
from kafka import KafkaConsumer, KafkaProducer

RUNS = 15

pytestmark = pytest.mark.parametrize("run", range(RUNS))


@pytest.fixture(scope="module")
def samples_ms():
    samples = defaultdict(list)
    yield samples
    print(f"\n{f'ms, {RUNS} runs':<56}  goal    min median    max")
    for (name, goal_ms), times in samples.items():
        print(f"{name:<56}{goal_ms:>6}{min(times):>7.0f}{statistics.median(times):>7.0f}{max(times):>7.0f}")


@pytest.fixture
def reached(samples_ms):
    """A test names this before `kafka`, so that the time includes the cluster's start."""
    start = time.perf_counter()
    return lambda name, goal_ms: samples_ms[name, goal_ms].append((time.perf_counter() - start) * 1000)


def test_one_broker(reached, kafka, run):
    reached("one broker", 100)


@pytest.mark.kafka(brokers=3, registry=True)
def test_three_brokers(reached, kafka, run):
    reached("three brokers and a registry", 200)


def test_a_command(reached, run):
    subprocess.run(["headwater-platform", "test-cluster", "--", "/bin/sh", "-c", ":"], stderr=subprocess.DEVNULL, check=True)
    reached("a command that does nothing, start to exit", 50)


@pytest.mark.parametrize("topic", ["created", pytest.param("automatic", marks=pytest.mark.kafka(auto_topics="instant"))])
def test_confluent_kafka(reached, kafka, run, topic):
    if topic == "created":
        kafka.create_topic(TOPIC)
    produce(kafka)
    settings = {"bootstrap.servers": kafka.bootstrap_servers, "group.id": "billing", "auto.offset.reset": "earliest"}
    with closing(Consumer(settings)) as consumer:
        consumer.subscribe([TOPIC])
        assert consumer.poll(PATIENCE_S).value() == b"order"
        reached(f"start to first record, confluent-kafka, {topic} topic", 300)


def test_kafka_python(reached, kafka, run):
    kafka.create_topic(TOPIC)
    servers = kafka.bootstrap_servers
    with closing(KafkaProducer(bootstrap_servers=servers)) as producer:
        producer.send(TOPIC, b"order").get(PATIENCE_S)
    with closing(KafkaConsumer(TOPIC, bootstrap_servers=servers, group_id="billing", auto_offset_reset="earliest")) as consumer:
        assert next(consumer).value == b"order"
        reached("start to first record, kafka-python, created topic", 300)
