"""Small applications for the seeded faults. `publish` and `bill` each have one switch that makes them faulty."""
import logging

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaException, Producer

END = b"end of the day"
TIMEOUT_S = 120
log = logging.getLogger(__name__)


def publish(servers, orders, *, idempotent, topic="orders"):
    """Sends each order and waits for its acknowledgement, as a web handler does. Returns the offsets."""
    deliveries = []
    producer = Producer({"bootstrap.servers": servers, "acks": "all", "enable.idempotence": idempotent})
    for order in orders:
        producer.produce(topic, order, on_delivery=lambda *delivery: deliveries.append(delivery))
        producer.flush(TIMEOUT_S)
    assert [error for error, _ in deliveries] == [None] * len(orders)
    return [record.offset() for _, record in deliveries]


def bill(servers, *, commit_first, protocol="classic", topic="orders", group="billing"):
    """Returns the billed orders. They are a set, like rows with a primary key, so a redelivery does no harm."""
    billed = set()
    with subscribe(servers, group, topic, protocol) as consumer:
        for record in until_end(consumer):
            try:
                if commit_first:
                    consumer.commit(record, asynchronous=False)
                    billed.add(record.value())
                else:
                    billed.add(record.value())
                    consumer.commit(record, asynchronous=False)
            except KafkaException as error:
                log.warning("the commit failed, so the order should come again: %s", error)
    return billed


def invoice(servers):
    """Copies each order to the topic `invoices`, in one transaction with its offset."""
    producer = Producer({"bootstrap.servers": servers, "transactional.id": "invoicing"})
    producer.init_transactions(TIMEOUT_S)
    with subscribe(servers, "invoicing", "orders") as consumer:
        while True:
            order = poll(consumer).value()
            producer.begin_transaction()
            try:
                producer.produce("invoices", order)
                offsets = consumer.position(consumer.assignment())
                producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata())
                producer.commit_transaction()
                if order == END:
                    return
            except KafkaException as error:
                if not error.args[0].txn_requires_abort():
                    raise
                producer.abort_transaction()
                rewind(consumer)


def rewind(consumer):
    for partition in consumer.committed(consumer.assignment(), TIMEOUT_S):
        if partition.offset < 0:
            partition.offset = OFFSET_BEGINNING
        consumer.seek(partition)


def subscribe(servers, group, topic, protocol="classic"):
    consumer = Consumer({"bootstrap.servers": servers, "group.id": group, "group.protocol": protocol,
                         "auto.offset.reset": "earliest", "enable.auto.commit": False})
    consumer.subscribe([topic])
    return consumer


def until_end(consumer):
    while (record := poll(consumer)).value() != END:
        yield record


def poll(consumer):
    record = consumer.poll(TIMEOUT_S)
    if record is None:
        raise TimeoutError(f"no record arrived within {TIMEOUT_S} s")
    if record.error():
        raise KafkaException(record.error())
    return record
