from kafka import KafkaConsumer, KafkaProducer


def test_an_order_arrives(kafka):
    servers = kafka.bootstrap_servers
    with KafkaProducer(bootstrap_servers=servers, enable_idempotence=True) as producer:
        producer.send("orders", b"tea").get(timeout=60)
    with KafkaConsumer("orders", bootstrap_servers=servers, group_id="billing", auto_offset_reset="earliest") as consumer:
        assert next(consumer).value == b"tea"
