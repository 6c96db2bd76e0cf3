"""Observes a cluster from outside, with librdkafka."""

import time
from contextlib import closing

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, ConfigResource

# Only a test that fails waits this long.
PATIENCE_S = 120
POLL_S = 0.02
TOPIC = "orders"


def eventually(probe):
    deadline = time.monotonic() + PATIENCE_S
    while not (result := probe()):
        assert time.monotonic() < deadline, "timed out"
        time.sleep(POLL_S)
    return result


def new_producer(cluster, settings=None):
    return Producer({"bootstrap.servers": cluster.bootstrap_servers, "message.timeout.ms": PATIENCE_S * 1000, **(settings or {})})


def new_consumer(cluster):
    settings = {"group.id": "billing", "auto.offset.reset": "earliest", "heartbeat.interval.ms": 30000, "fetch.wait.max.ms": 50}
    return closing(Consumer({"bootstrap.servers": cluster.bootstrap_servers, **settings}))


def new_admin(cluster):
    return AdminClient({"bootstrap.servers": cluster.bootstrap_servers})


def send(producer, **record):
    """Returns the record's offset."""
    results = []
    producer.produce(TOPIC, b"order", partition=0, on_delivery=lambda *result: results.append(result), **record)
    producer.flush()
    [(error, message)] = results
    if error:
        raise KafkaException(error)
    return message.offset()


def produce(cluster, settings=None, **record):
    return send(new_producer(cluster, settings), **record)


def watermarks(cluster):
    with new_consumer(cluster) as consumer:
        return consumer.get_watermark_offsets(TopicPartition(TOPIC, 0), PATIENCE_S)


def partitions(cluster):
    return new_admin(cluster).list_topics(TOPIC, PATIENCE_S).topics[TOPIC].partitions


def config(cluster, kind, resource, name):
    admin = new_admin(cluster)
    [future] = admin.describe_configs([ConfigResource(kind, resource)]).values()
    return future.result()[name].value
