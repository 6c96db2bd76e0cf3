--@test: a replaced query keeps its totals
CREATE STREAM orders (id INT KEY, city STRING, total DOUBLE) WITH (kafka_topic='orders', value_format='AVRO');
CREATE TABLE totals AS SELECT city, SUM(total) AS total, MAX(*) AS latest FROM orders GROUP BY city;
ASSERT TABLE totals (city STRING PRIMARY KEY, total DOUBLE, latest BIGINT) WITH (kafka_topic='TOTALS', value_format='avro');

INSERT INTO orders (rowtime, id, city, total) VALUES (70, 1, 'Ulm', 0.1);
INSERT INTO orders (rowtime, id, city, total) VALUES (80, 2, 'Ulm', 0.2);
ASSERT VALUES totals VALUES ('Ulm', 0.1, 70);
ASSERT VALUES totals (rowtime, total) VALUES (80, 0.3);

CREATE OR REPLACE TABLE totals AS SELECT city, SUM(total) AS total, MAX(*) AS latest FROM orders WHERE total > 1 GROUP BY city;
INSERT INTO orders VALUES (3, 'Ulm', 1);
INSERT INTO orders VALUES (4, 'Ulm', 5);
ASSERT VALUES totals (total) VALUES (5.3);
INSERT INTO orders VALUES (5, 'Kiel', 1e20);
ASSERT VALUES totals (total) VALUES (1.0000000000000002e20);

--@test: a city leaves the table with its second order in a window
CREATE STREAM orders (city STRING) WITH (kafka_topic='orders', value_format='JSON');
CREATE TABLE quiet AS SELECT city, COUNT(*) AS n FROM orders WINDOW TUMBLING (SIZE 1 SECOND) GROUP BY city HAVING COUNT(*) < 2;
INSERT INTO orders VALUES ('Jena');
INSERT INTO orders VALUES ('Jena');
ASSERT VALUES quiet (windowend, n) VALUES (1000, 1);
ASSERT NULL VALUES quiet (city) KEY ('Jena');

--@test: an unknown column is refused
--@expected.error: any
CREATE STREAM orders (city STRING) WITH (kafka_topic='orders', value_format='JSON');
ASSERT STREAM orders;
CREATE STREAM towns AS SELECT town FROM orders;

--@test: a new stream has no record
--@expected.error: AssertionError
CREATE STREAM orders (city STRING) WITH (kafka_topic='orders', value_format='JSON');
ASSERT VALUES orders VALUES ('Gera');
