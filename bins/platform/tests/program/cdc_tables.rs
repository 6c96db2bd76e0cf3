//! `CREATE TABLES FROM CONNECTOR` with a real database.

#![cfg(all(feature = "postgres-source", feature = "jdbc-sink", feature = "s3-sink"))]

use crate::old_data::postgres::{PASSWORD, psql};
use crate::support::*;
use headwater_connector::testing::Server;
use headwater_harness::wait::block_until;
use serde_json::{Value, json};
use tempfile::TempDir;

const AVRO: &str = "'key.converter'='AvroConverter', 'value.converter'='AvroConverter'";
const UNWRAP: &str = "'transforms'='a', 'transforms.a.type'='ExtractNewRecordState'";

struct Site {
    database: Server,
    sql: String,
    _platform: Running,
    _folder: TempDir,
}

impl Site {
    fn start(tables: &str) -> Self {
        let database = Server::start("postgres", &["-c", "wal_sender_timeout=0"]);
        psql(&database, tables);
        let folder = TempDir::new().unwrap();
        let line = format!("{BROKER} --registry-listen 0 --without rest,console");
        let mut platform = Running::start(&mut program(&folder, &line));
        Self { database, sql: platform.sql(), _platform: platform, _folder: folder }
    }

    fn post(&self, path: &str, statements: &str) -> (u16, String) {
        ask(&self.sql, &format!("POST {path}"), "", &json!({"ksql": statements}).to_string())
    }

    fn run(&self, statements: &str) -> String {
        let (status, text) = self.post("/ksql", statements);
        assert_eq!(status, 200, "{text}");
        text
    }

    /// Creates a connector and declares its tables in one request. Their names start with the connector's.
    fn declare(&self, name: &str, settings: &str) -> String {
        self.run(&format!(
            "CREATE SOURCE CONNECTOR `{name}` WITH ('connector.class'='PostgresConnector', {settings},
                'database.hostname'='127.0.0.1', 'database.port'='{}', 'database.dbname'='postgres',
                'database.user'='postgres', 'database.password'='{PASSWORD}',
                'topic.prefix'='{name}', 'slot.name'='{name}', 'publication.name'='{name}');
            CREATE TABLES FROM CONNECTOR {name} WITH (prefix='{name}_');",
            self.database.port()
        ))
    }

    fn until(&self, path: &str, statement: &str, is_right: impl Fn(&str) -> bool) {
        block_until(|| {
            let text = self.post(path, statement).1;
            if is_right(&text) {
                return Ok(());
            }
            Err(format!("{statement}: {text}"))
        });
    }

    /// Waits until a view has the rows that the database gives for the query.
    fn expect(&self, view: &str, query: &str) {
        let rows = format!("SELECT row_to_json(r) FROM ({query}) r ORDER BY id");
        let names = psql(&self.database, &rows);
        let wanted =
            Vec::from_iter(names.lines().map(|it| serde_json::from_str::<Value>(it).unwrap()));
        self.until("/query-stream", &format!("SELECT * FROM {view} ORDER BY id;"), |text| {
            let mut lines = text.lines().filter_map(|it| serde_json::from_str::<Value>(it).ok());
            let head = lines.next().unwrap_or_default();
            let row = |values: Value| {
                let names = head["columnNames"].as_array().into_iter().flatten();
                let names = names.map(|it| it.as_str().unwrap().to_lowercase());
                let values = values.as_array().cloned().unwrap_or_default();
                Value::from_iter(names.zip(values).filter(|it| it.0 != "rowkey"))
            };
            lines.map(row).eq(wanted.iter().cloned())
        });
    }
}

#[test]
#[ignore = "starts PostgreSQL"]
fn a_view_equals_the_database_with_each_form_of_records() {
    let site = Site::start(
        "CREATE TABLE orders (id int PRIMARY KEY, code char(6), n numeric, price numeric(9, 2), due date,
            sent timestamp, paid timestamptz);
        CREATE TABLE lines (code char(3), id bigint, PRIMARY KEY (code, id));
        INSERT INTO orders VALUES
            (1, 'a', 1 / 3.0, 0.34, '2030-01-02', '2030-01-02 03:04:05.678901', '2030-01-02 03:00+02'),
            (2, 'b', 5, 2.50, '2030-01-02', 'infinity', 'infinity'),
            (3, 'a', 0, 0, '-infinity', '2029-01-01', '-infinity'),
            (4, NULL, NULL, NULL, NULL, NULL, NULL), (5, 'a', 1, 1, NULL, NULL, NULL)",
    );
    let query = |prefix: &str| {
        format!(
            "SELECT o.id, o.code = 'a' AS is_a, n < price AS is_less, sent > due AS is_late, sent = paid AS is_same,
                paid < TIMESTAMP '2031-01-01 00:00:00' AS is_paid, l.id AS line
            FROM {prefix}orders o LEFT JOIN {prefix}lines l ON l.code = o.code"
        )
    };
    let rewrite = format!("{UNWRAP}, 'transforms.a.delete.tombstone.handling.mode'='rewrite'");
    let forms = [
        ("a", "'tombstones.on.delete'='false'".to_owned()),
        ("b", AVRO.to_owned()),
        ("c", UNWRAP.to_owned()),
        ("d", format!("{AVRO}, {rewrite}")),
    ];
    for (name, settings) in &forms {
        let view = format!("CREATE MATERIALIZED VIEW {name} AS {};", query(&format!("{name}_")));
        let answers = site.declare(name, settings) + &site.run(&view);
        assert!(!answers.contains(r#""warnings":[{"#), "{answers}");
    }
    for change in [
        "SELECT 1",
        "INSERT INTO lines VALUES ('a', 7), ('b', 8); DELETE FROM orders WHERE id = 5",
        "DELETE FROM lines WHERE id = 8; UPDATE orders SET id = 6, price = 0 WHERE id = 1",
    ] {
        psql(&site.database, change);
        forms.iter().for_each(|(name, _)| site.expect(name, &query("")));
    }
    assert!(!site.run("LIST QUERIES EXTENDED;").contains(r#""warnings":[""#));

    let plain = "CREATE TABLE plain WITH (kafka_topic='d.public.orders', format='avro');";
    assert!(!site.run(plain).contains("keeps deleted rows"), "it has the column __deleted");
    let listed = "CREATE TABLE listed (k STRUCT<id INT> PRIMARY KEY, code STRING)
        WITH (kafka_topic='d.public.orders', format='avro');";
    site.until("/ksql", &format!("DROP TABLE IF EXISTS listed; {listed}"), |it| {
        it.contains("keeps deleted rows")
    });
}

#[test]
#[ignore = "starts PostgreSQL"]
fn the_statement_names_each_table_that_it_cannot_declare() {
    let site = Site::start(
        "CREATE SCHEMA old; CREATE TABLE t (id int PRIMARY KEY, large text); CREATE TABLE old.t (LIKE t INCLUDING ALL);
        CREATE TABLE log (line text); CREATE TABLE prices (id int PRIMARY KEY, price numeric(9, 2));
        ALTER TABLE t ALTER large SET STORAGE EXTERNAL; INSERT INTO t VALUES (1, repeat('x', 9000))",
    );
    let route = "'transforms'='a', 'transforms.a.topic.regex'='.*t', 'transforms.a.regex'='.*t',
        'transforms.a.topic.replacement'='both', 'transforms.a.replacement'='mixed', 'transforms.a.type'=";
    let schemaless = "'value.converter'='JsonConverter', 'value.converter.schemas.enable'='false'";
    let answers = [
        site.declare("a", schemaless),
        site.declare("b", &format!("{route}'RegexRouter'")),
        site.declare("c", &format!("{route}'ByLogicalTableRouter'")),
        site.declare("d", &format!("{UNWRAP}, 'transforms.a.drop.tombstones'='true'")),
    ];
    for (index, expected) in [
        (0, "Created the tables A_OLD_T, A_PUBLIC_T."),
        (0, "public.log is left out: it has no primary key"),
        (0, "public.prices is left out: only a schema tells the unit or the scale of price"),
        (1, "they share the topic mixed"),
        (2, "Created the tables C_BOTH, C_PRICES."),
        (3, "D_PRICES may differ from the database: no record shows a delete"),
    ] {
        assert!(answers[index].contains(expected), "{expected}: {}", answers[index]);
    }

    site.run("DROP TABLE a_old_t;");
    let again = |words: &str| {
        site.post("/ksql", &format!("CREATE {words} FROM CONNECTOR a WITH (prefix='a_');")).1
    };
    assert!(again("TABLES").contains("A_PUBLIC_T exists already"));
    assert!(again("TABLES IF NOT EXISTS").contains("Created the table A_OLD_T."));
    psql(&site.database, "ALTER TABLE t ADD n int");
    assert!(again("OR REPLACE TABLES").contains("Replaced the tables"));
    site.run("CREATE MATERIALIZED VIEW v AS SELECT id, n, large = 'x' AS is_x FROM a_public_t;");
    site.expect("v", "SELECT id, n, large = 'x' AS is_x FROM t");
    psql(&site.database, "UPDATE t SET n = 1");
    site.until("/ksql", "LIST QUERIES EXTENDED;", |it| it.contains("REPLICA IDENTITY FULL"));
}
