"""A client of Confluent's REST proxy uses ours. fastavro and Confluent's serializers judge its Avro."""
import io
import json
from datetime import UTC, datetime
from decimal import Decimal
from typing import Any

import fastavro
import kafka_rest
from confluent_kafka import OFFSET_BEGINNING, Consumer, TopicPartition
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer
from confluent_kafka.serialization import MessageField, SerializationContext

from harness import PATIENCE_S, bootstrap, case, equal, eventually, main, topic
from processes import Registry, RestProxy, produce

SCHEMA: dict[str, Any] = {"type": "record", "name": "Order", "namespace": "shop", "fields": [
    {"name": "id", "type": "long"},
    {"name": "note", "type": ["null", "string"]},
    {"name": "city", "type": ["null", {"type": "record", "name": "City", "fields": [{"name": "name", "type": "string"}]}]},
    {"name": "raw", "type": "bytes"},
    {"name": "price", "type": {"type": "bytes", "logicalType": "decimal", "precision": 8, "scale": 2}},
    {"name": "at", "type": {"type": "long", "logicalType": "timestamp-millis"}},
]}
ORDER = {"id": 2**63 - 1, "note": "Grüße", "city": {"name": "Ulm"}, "raw": bytes(range(256)), "price": Decimal("-12.34"),
         "at": datetime(2026, 5, 1, 12, tzinfo=UTC)}
# With these settings the registry outlasts the stalls of a busy machine.
PATIENT = ["kafkagroup.session.timeout.ms=45000", "kafkastore.timeout.ms=45000"]


@case
def the_python_client() -> None:
    with RestProxy(bootstrap()) as proxy:
        # The client's consumer reads the topic with this suffix.
        name, payloads = topic(), [{"number": 2**63 - number} for number in range(200)]
        proxy.serving().create(f"{name}-response", 3)
        keys = kafka_rest.Producer(kafka_rest_api_url=proxy.url, topic_id=f"{name}-response").produce(payloads, "orders")
        found = {}
        with kafka_rest.Consumer(kafka_rest_api_url=proxy.url, topic_id=name, consumer_group=name) as consumer:

            def check() -> None:
                found.update({record["key"]: record["value"]["payload"] for record in consumer.consume_earliest()})
                equal(len(found), len(keys), "the count of records")

            eventually(check)
        equal([found[key] for key in keys], payloads)
        cluster = proxy.call("/v3/clusters")["data"][0]["cluster_id"]
        equal(proxy.call(f"/v3/clusters/{cluster}/consumer-groups/{name}/lag-summary")["total_lag"], 0, "the lag")


@case
def avro_has_the_json_of_its_specification() -> None:
    name, text = topic(), io.StringIO()
    fastavro.json_writer(text, SCHEMA, [ORDER])
    value = json.loads(text.getvalue())
    with (Registry(bootstrap(), f"kafkastore.topic={name}-schemas", f"schema.registry.group.id={name}", *PATIENT) as registry,
          RestProxy(bootstrap(), f"schema.registry.url={registry.url}") as proxy):
        path = proxy.serving().create(name, 1)
        registry.leading()
        produce(proxy.connect(), name, "avro", json.dumps({"value_schema": json.dumps(SCHEMA), "records": [{"value": value}]}).encode())
        equal(proxy.call(f"{path}/records")["value"]["data"], value)
        consumer = Consumer({"bootstrap.servers": bootstrap(), "group.id": name})
        consumer.assign([TopicPartition(name, 0, OFFSET_BEGINNING)])
        record = consumer.poll(PATIENCE_S)
        consumer.close()
        assert record is not None, "librdkafka has read no record"
        deserialize = AvroDeserializer(SchemaRegistryClient({"url": registry.url}))
        equal(deserialize(record.value(), SerializationContext(name, MessageField.VALUE)), ORDER)


if __name__ == "__main__":
    main()
