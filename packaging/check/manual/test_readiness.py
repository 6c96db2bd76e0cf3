"""The first requests to a new cluster succeed. Clients hide their retries, so these tests inspect every response."""
import asyncio

import pytest
from aiokafka import AIOKafkaConsumer, AIOKafkaProducer, TopicPartition
from aiokafka.conn import AIOKafkaConnection
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient

# The protocol answers each first JoinGroup request with this code (KIP-394).
MEMBER_ID_REQUIRED = 79
TIMEOUT_S = 120


def sizes(**options):
    return [pytest.param(brokers, marks=pytest.mark.kafka(brokers=brokers, faults=None, **options)) for brokers in (1, 3)]


def error_codes(value):
    if isinstance(value, dict):
        if "error_code" in value:
            yield value["error_code"]
        value = list(value.values())
    if isinstance(value, list):
        for item in value:
            yield from error_codes(item)


@pytest.fixture
def responses(monkeypatch):
    """Collects the responses that aiokafka receives."""
    received = []
    send = AIOKafkaConnection.send

    async def record(pending):
        received.append(response := await pending)
        return response

    monkeypatch.setattr(AIOKafkaConnection, "send", lambda *args, **options: record(send(*args, **options)))
    return received


async def produce(servers, **options):
    async with AIOKafkaProducer(bootstrap_servers=servers, acks="all", **options) as producer:
        await producer.send_and_wait("orders", b"tea")


async def produce_idempotently(servers):
    await produce(servers, enable_idempotence=True)


async def join(servers):
    async with AIOKafkaConsumer("orders", bootstrap_servers=servers, group_id="billing") as consumer:
        await consumer.commit({TopicPartition("orders", 0): 0})


async def transact(servers):
    async with AIOKafkaProducer(bootstrap_servers=servers, transactional_id="billing") as producer, producer.transaction():
        await producer.send_and_wait("orders", b"tea")
        await producer.send_offsets_to_transaction({TopicPartition("orders", 0): 0}, "billing")


@pytest.mark.parametrize("brokers", sizes())
@pytest.mark.parametrize(("action", "api"), [
    (produce, "Produce"), (produce_idempotently, "InitProducerId"), (join, "SyncGroup"), (transact, "EndTxn"),
])
def test_the_first_client_gets_no_error(responses, kafka, brokers, action, api):
    asyncio.run(asyncio.wait_for(action(kafka.bootstrap_servers), TIMEOUT_S))
    codes = [(type(response).__name__, code) for response in responses for code in error_codes(response.to_object())]
    assert [(name, code) for name, code in codes if code not in (0, MEMBER_ID_REQUIRED)] == []
    assert [code for name, code in codes if name.startswith(api)] == [0]


@pytest.mark.parametrize("brokers", sizes(registry=True))
def test_the_first_schema_is_registered(kafka, brokers):
    registry = SchemaRegistryClient({"url": kafka.registry_url, "max.retries": 0, "timeout": TIMEOUT_S})
    assert registry.register_schema("orders-value", Schema('"string"', "AVRO")) == 1
