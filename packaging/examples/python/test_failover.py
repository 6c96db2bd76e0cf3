import pytest
from kafka import KafkaProducer


@pytest.mark.kafka(brokers=3, faults=None)
def test_the_producer_survives_a_lost_response_and_a_failover(kafka):
    with KafkaProducer(bootstrap_servers=kafka.bootstrap_servers, enable_idempotence=True) as producer:
        kafka.lose_response("Produce")
        assert producer.send("orders", b"tea").get(timeout=60).offset == 0
        kafka.stop(kafka.leader("orders"))
        assert producer.send("orders", b"milk").get(timeout=60).offset == 1
