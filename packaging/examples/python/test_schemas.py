import pytest
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient


@pytest.mark.kafka(registry=True)
def test_an_amount_cannot_become_a_string(kafka):
    registry = SchemaRegistryClient({"url": kafka.registry_url})
    registry.register_schema("amounts-value", Schema('"int"', "AVRO"))
    assert registry.test_compatibility("amounts-value", Schema('"long"', "AVRO"))
    assert not registry.test_compatibility("amounts-value", Schema('"string"', "AVRO"))
