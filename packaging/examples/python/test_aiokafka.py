import asyncio

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer


async def round_trip(servers, order):
    async with AIOKafkaProducer(bootstrap_servers=servers, enable_idempotence=True) as producer:
        await producer.send_and_wait("orders", order)
    async with AIOKafkaConsumer("orders", bootstrap_servers=servers, group_id="billing", auto_offset_reset="earliest") as consumer:
        return (await consumer.getone()).value


def test_an_order_arrives(kafka):
    assert asyncio.run(round_trip(kafka.bootstrap_servers, b"tea")) == b"tea"
