-- Each statement is followed by its printed form, after `--> `.
create or replace source stream if not exists trips (id bigint key, `Fare` decimal(6,2), "a""b" array<map<varchar,int>>, h bytes header('via')) with (kafka_topic='t', partitions=3, 'a.b'=true);
--> CREATE OR REPLACE SOURCE STREAM IF NOT EXISTS TRIPS (`ID` BIGINT KEY, `Fare` DECIMAL(6, 2), `a"b` ARRAY<MAP<STRING, INTEGER>>, `H` BYTES HEADER('via')) WITH (KAFKA_TOPIC='t', PARTITIONS=3, `a.b`=true)
create table cabs (plate varchar(string) primary key, seat struct<row int, end struct<>>, h array<bytes> headers);
--> CREATE TABLE CABS (`PLATE` STRING PRIMARY KEY, `SEAT` STRUCT<`ROW` INTEGER, `END` STRUCT< >>, `H` ARRAY<BYTES> HEADERS)
create stream if with (value_format='avro');
--> CREATE STREAM IF WITH (VALUE_FORMAT='avro')
create table busy with (partitions=1) as select zone, count(*) n from trips window w hopping (size 90 minute, advance by 60 seconds, grace period 0 days, retention 2 days) where fare > 0 group by (zone, cab) having count(*) > 1 emit final;
--> CREATE TABLE BUSY WITH (PARTITIONS=1) AS SELECT ZONE, COUNT(*) AS N FROM TRIPS WINDOW HOPPING (SIZE 90 MINUTES, ADVANCE BY 1 MINUTES, RETENTION 2 DAYS, GRACE PERIOD 0 DAYS) WHERE FARE > 0 GROUP BY ZONE, CAB HAVING COUNT(*) > 1 EMIT FINAL
select *, t.*, seat->end->* from trips t join a on t.x = a.x left outer join b as c within (1 second, 2 hours) grace period 5 milliseconds on t.x = c.x full join d within 1 day on (t.x = d.x) right join e on true partition by (x + 1) * 2 emit changes limit 3;
--> SELECT *, T.*, SEAT->`END`->* FROM TRIPS AS T INNER JOIN A ON T.X = A.X LEFT JOIN B AS C WITHIN (1 SECONDS, 2 HOURS) GRACE PERIOD 5 MILLISECONDS ON T.X = C.X FULL JOIN D WITHIN 1 DAYS ON T.X = D.X RIGHT JOIN E ON true PARTITION BY (X + 1) * 2 EMIT CHANGES LIMIT 3
select zone from trips window tumbling (size 1 hour) group by (a or b) order by n desc, zone asc;
--> SELECT ZONE FROM TRIPS WINDOW TUMBLING (SIZE 1 HOURS) GROUP BY (A OR B) ORDER BY N DESC, ZONE
select zone from trips window session (30 seconds) emit changes;
--> SELECT ZONE FROM TRIPS WINDOW SESSION (30 SECONDS) EMIT CHANGES
select case zone when 1 then 'it''s' else null end, case when a then b when c then d end, cast(a as date), a not like 'x!%' escape '!', a is not null, a is not distinct from b, a not between 1 and 2 and b in (1, 2) from trips;
--> SELECT CASE ZONE WHEN 1 THEN 'it''s' ELSE NULL END, CASE WHEN A THEN B WHEN C THEN D END, CAST(A AS DATE), NOT A LIKE 'x!%' ESCAPE '!', A IS NOT NULL, A IS NOT DISTINCT FROM B, NOT A BETWEEN 1 AND 2 AND B IN (1, 2) FROM TRIPS
select array[1, -2.50, 3e2][1], map('a' := .5), struct(a := decimal '7'), a || b || c, dateadd(days, days, d), reduce(xs, 0, (s, x) => s + x), filter(xs, x => x != -(1)) from trips;
--> SELECT ARRAY[1, -2.50, 3E2][1], MAP('a' := .5), STRUCT(A := 7.), A || B || C, DATEADD(DAYS, `DAYS`, D), REDUCE(XS, 0, (S, X) => S + X), FILTER(XS, (X) => X <> -(1)) FROM TRIPS
insert into trips with (query_id='q') select * from old;
--> INSERT INTO TRIPS WITH (QUERY_ID='q') SELECT * FROM OLD
insert into trips (id, fare) values (1, 2 + 3);
--> INSERT INTO TRIPS (ID, FARE) VALUES (1, 2 + 3)
insert into trips values (null);
--> INSERT INTO TRIPS VALUES (NULL)
alter table cabs add column colour string, add built time;
--> ALTER TABLE CABS ADD COLUMN `COLOUR` STRING, ADD COLUMN `BUILT` TIME
drop stream if exists trips delete topic;
--> DROP STREAM IF EXISTS TRIPS DELETE TOPIC
create type if not exists place as struct<lat double, seen timestamp>;
--> CREATE TYPE IF NOT EXISTS PLACE AS STRUCT<`LAT` DOUBLE, `SEEN` TIMESTAMP>
drop type place;
--> DROP TYPE PLACE
create source connector if not exists `pg-in` with ("connector.class"='X', 'tasks.max'=-1);
--> CREATE SOURCE CONNECTOR IF NOT EXISTS `pg-in` WITH (`connector.class`='X', `tasks.max`=-1)
create sink connector out with (topics='t');
--> CREATE SINK CONNECTOR OUT WITH (TOPICS='t')
drop connector if exists out;
--> DROP CONNECTOR IF EXISTS OUT
show streams extended;
--> LIST STREAMS EXTENDED
show tables;
--> LIST TABLES
show all topics extended;
--> LIST ALL TOPICS EXTENDED
show topics;
--> LIST TOPICS
list queries extended;
--> LIST QUERIES EXTENDED
list functions;
--> LIST FUNCTIONS
list types;
--> LIST TYPES
list properties;
--> LIST PROPERTIES
list variables;
--> LIST VARIABLES
list connectors;
--> LIST CONNECTORS
list sink connectors;
--> LIST SINK CONNECTORS
list connector plugins;
--> LIST CONNECTOR PLUGINS
describe trips extended;
--> DESCRIBE TRIPS EXTENDED
describe tables;
--> DESCRIBE TABLES
describe "TABLES";
--> DESCRIBE `TABLES`
describe function ucase;
--> DESCRIBE FUNCTION UCASE
describe connector out;
--> DESCRIBE CONNECTOR OUT
explain ctas_busy_1;
--> EXPLAIN CTAS_BUSY_1
explain select 1 from trips;
--> EXPLAIN SELECT 1 FROM TRIPS
print Trips from beginning sample 2 limit 5;
--> PRINT 'Trips' FROM BEGINNING INTERVAL 2 LIMIT 5
set 'auto.offset.reset' = 'earliest';
--> SET 'auto.offset.reset' = 'earliest'
unset 'auto.offset.reset';
--> UNSET 'auto.offset.reset'
define Zone = 'north';
--> DEFINE Zone = 'north'
undefine Zone;
--> UNDEFINE Zone
run script 'a b.sql';
--> RUN SCRIPT 'a b.sql'
assert topic trips with (partitions=3) timeout 10 seconds;
--> ASSERT TOPIC 'trips' WITH (PARTITIONS=3) TIMEOUT 10 SECONDS
assert not exists schema subject 'trips-value' id 4;
--> ASSERT NOT EXISTS SCHEMA SUBJECT 'trips-value' ID 4
pause all;
--> PAUSE ALL
resume `ALL`;
--> RESUME `ALL`
reset query ctas_1;
--> RESET QUERY CTAS_1
reset query ctas_1 force;
--> RESET QUERY CTAS_1 FORCE
create tables if not exists from connector `shop` with (prefix = 's_');
--> CREATE TABLES IF NOT EXISTS FROM CONNECTOR `shop` WITH (PREFIX='s_')
create or replace tables from connector shop;
--> CREATE OR REPLACE TABLES FROM CONNECTOR SHOP
terminate 1st;
--> TERMINATE `1ST`
