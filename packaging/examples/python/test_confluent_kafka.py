from confluent_kafka import Consumer, Producer


def test_each_order_arrives_once(kafka):
    servers = {"bootstrap.servers": kafka.bootstrap_servers}
    orders = [b"tea", b"milk", b"rice", b"salt"]
    producer = Producer({**servers, "enable.idempotence": True})
    for order in orders:
        producer.produce("orders", order)
        assert producer.flush(60) == 0

    with Consumer({**servers, "group.id": "billing", "auto.offset.reset": "earliest"}) as consumer:
        consumer.subscribe(["orders"])
        received = [record.value() for record in consumer.consume(len(orders), timeout=60)]
    assert received == orders
