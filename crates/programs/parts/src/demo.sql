CREATE SOURCE CONNECTOR IF NOT EXISTS `orders-generator` WITH (
  'connector.class' = 'headwater.GeneratorConnector',
  'kafka.topic' = 'orders',
  'quickstart' = 'orders',
  'max.interval' = '500',
  'key.converter' = 'org.apache.kafka.connect.storage.StringConverter',
  'value.converter' = 'io.confluent.connect.avro.AvroConverter',
  'topic.creation.default.partitions' = '3',
  'topic.creation.default.replication.factor' = '1',
  'topic.creation.default.retention.ms' = '3600000'
);
ASSERT SCHEMA SUBJECT 'orders-value' TIMEOUT 60 SECONDS;
ASSERT TOPIC orders TIMEOUT 60 SECONDS;
CREATE STREAM IF NOT EXISTS orders WITH (kafka_topic = 'orders', value_format = 'AVRO');
SET 'auto.offset.reset' = 'earliest';
CREATE TABLE IF NOT EXISTS revenue_by_product AS
  SELECT product, COUNT(*) AS orders, SUM(quantity) AS items, SUM(quantity * price) AS revenue
  FROM orders
  GROUP BY product
  EMIT CHANGES;
