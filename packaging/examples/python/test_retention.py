from kafka import KafkaConsumer, KafkaProducer

DAY_MS = 24 * 60 * 60 * 1000


def test_orders_expire_after_a_week(kafka):
    def send(order):
        with KafkaProducer(bootstrap_servers=kafka.bootstrap_servers) as producer:
            producer.send("orders", order, timestamp_ms=kafka.now()).get(timeout=60)

    send(b"old")
    kafka.advance(8 * DAY_MS)
    send(b"new")
    with KafkaConsumer("orders", bootstrap_servers=kafka.bootstrap_servers, auto_offset_reset="earliest") as consumer:
        assert next(consumer).value == b"new"
