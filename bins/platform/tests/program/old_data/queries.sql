CREATE STREAM orders (id BIGINT KEY, customer BIGINT, amount BIGINT)
  WITH (kafka_topic='orders', partitions=2, value_format='avro');
CREATE STREAM payments (id BIGINT KEY, receipt BIGINT)
  WITH (kafka_topic='payments', partitions=2, value_format='json');
CREATE STREAM visits (customer BIGINT KEY, n BIGINT)
  WITH (kafka_topic='visits', partitions=1, value_format='json');
CREATE TABLE customers (id BIGINT PRIMARY KEY, name STRING)
  WITH (kafka_topic='customers', partitions=1, value_format='json');

INSERT INTO customers (ROWTIME, id, name) VALUES (1, 0, 'customer 0');
INSERT INTO customers (ROWTIME, id, name) VALUES (1, 1, 'customer 1');

CREATE TABLE totals AS
  SELECT customer, COUNT(*) AS n, MIN(amount) AS low, AVG(amount) AS mean, COUNT_DISTINCT(id % 7) AS kinds, TOPK(-id, 2) AS oldest
  FROM orders GROUP BY customer;
CREATE TABLE per_window AS
  SELECT customer, SUM(amount) AS total FROM orders WINDOW HOPPING (SIZE 10 SECONDS, ADVANCE BY 5 SECONDS) GROUP BY customer;
CREATE TABLE per_session AS
  SELECT customer, COLLECT_LIST(n) AS visits FROM visits WINDOW SESSION (5 SECONDS) GROUP BY customer;
CREATE TABLE closed AS
  SELECT customer, COLLECT_LIST(n) AS visits FROM visits WINDOW TUMBLING (SIZE 10 SECONDS, GRACE PERIOD 0 SECONDS)
  GROUP BY customer EMIT FINAL;
CREATE STREAM paid AS
  SELECT o.id AS id, amount, receipt FROM orders o JOIN payments p WITHIN 1 MINUTE GRACE PERIOD 1 MINUTE ON o.id = p.id;
CREATE STREAM named AS
  SELECT customer, n, name FROM visits v JOIN customers c ON v.customer = c.id;
