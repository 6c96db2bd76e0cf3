//! The field of each column type, as the original and Java's drivers define it.

use crate::harness::{Database, Worker};
use headwater_connector::{Json, json};

/// A column's type, a value in SQL, the field's type or logical name, and its JSON.
type Case = (&'static str, &'static str, &'static str, Json);

async fn first(worker: &Worker) -> Json {
    worker.during(worker.has(1)).await;
    worker.values().remove(0)
}

async fn check(db: &Database, cases: &[Case]) -> Json {
    let columns: Vec<_> =
        cases.iter().enumerate().map(|(n, case)| format!("c{n} {}", case.0)).collect();
    let values: Vec<_> = cases.iter().map(|case| case.1).collect();
    db.run(&format!(
        "create table t ({}); insert into t values ({})",
        columns.join(", "),
        values.join(", ")
    ))
    .await;
    let record = first(&db.worker("bulk", &[])).await;
    for (n, (declared, _, kind, value)) in cases.iter().enumerate() {
        let field = &record["schema"]["fields"][n];
        let name = field.get("name").unwrap_or(&field["type"]).as_str().unwrap().rsplit('.').next();
        assert_eq!(
            (name, &record["payload"][format!("c{n}")]),
            (Some(*kind), value),
            "{} {declared}",
            db.kind
        );
        assert_eq!(field["optional"], !declared.contains("not null"), "{declared}");
    }
    record
}

fn common() -> Vec<Case> {
    vec![
        ("decimal(5,2)", "1.5", "Decimal", json!("AJY=")),
        ("smallint not null", "-2", "int16", json!(-2)),
        ("integer", "null", "int32", json!(null)),
        ("bigint", "9223372036854775807", "int64", json!(i64::MAX)),
        ("float4", "1.5", "float", json!(1.5)),
        ("float8", "0.30000000000000004", "double", json!(0.300_000_000_000_000_04)),
        ("varchar(9)", "'ä😀'", "string", json!("ä😀")),
        ("json", "'[1]'", "string", json!("[1]")),
        ("date", "'1970-01-03'", "Date", json!(2)),
        ("time(3)", "'00:00:01.5'", "Time", json!(1500)),
        (
            "timestamp(6) null",
            "'2023-11-14 22:13:20.123456'",
            "Timestamp",
            json!(1_700_000_000_123_i64),
        ),
    ]
}

#[tokio::test]
#[ignore = "needs real servers"]
async fn postgres_types_have_the_originals_fields() {
    let db = Database::take("postgres").await;
    let uuid = "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11";
    let own = vec![
        ("boolean", "false", "boolean", json!(false)),
        ("bit(1)", "'1'", "boolean", json!(true)),
        ("bit(4)", "'0101'", "int8", json!(5)),
        ("bytea", r"'\x00ff'", "bytes", json!("AP8=")),
        ("money", "-1234.5", "double", json!(-1234.5)),
        ("numeric", "5.00", "Decimal", json!("BQ==")),
        ("uuid", "'a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11'", "string", json!(uuid)),
        ("timetz", "'01:00:01+01'", "Time", json!(1000)),
        ("timestamptz", "'1970-01-01 01:00:01+01'", "Timestamp", json!(1000)),
        ("inet", "'127.0.0.1'", "string", json!("127.0.0.1")),
        ("int[]", "'{1,2}'", "string", json!("{1,2}")),
    ];
    let cases = [common(), own].concat();
    let record = check(&db, &cases).await;
    assert_eq!(
        record["schema"]["fields"][0]["parameters"],
        json!({"scale": "2", "connect.decimal.precision": "5"})
    );

    let aiven = ("connector.class", "io.aiven.connect.jdbc.JdbcSourceConnector");
    let record = first(&db.worker("bulk", &[aiven, ("unsupported.type.action", "omit")])).await;
    assert_eq!(record["schema"]["fields"][0]["parameters"], json!({"scale": "2"}));
    assert_eq!(record["payload"].as_object().unwrap().len(), cases.len() - 2);

    // The original rounds this number to 10.
    let mut worker = db.worker("bulk", &[("query", "select 9.99 as price")]);
    worker.fails_with("the query: a value of the column price does not fit").await;
    worker.set(&[("numeric.unconstrained.mapping", "string")]);
    assert_eq!(first(&worker).await["payload"], json!({"price": "9.99"}));
}

#[tokio::test]
#[ignore = "needs real servers"]
async fn mysql_types_have_the_originals_fields() {
    for kind in ["mysql", "mariadb"] {
        let db = Database::take(kind).await;
        let (flag, yes) =
            if kind == "mysql" { ("int8", json!(1)) } else { ("boolean", json!(true)) };
        let own = vec![
            ("boolean", "true", flag, yes.clone()),
            ("bit(1)", "1", flag, yes),
            ("bit(12)", "258", "int64", json!(258)),
            ("tinyint unsigned", "255", "int16", json!(255)),
            ("smallint unsigned", "65535", "int32", json!(65535)),
            ("int unsigned", "4294967295", "int64", json!(u32::MAX)),
            ("year", "1971", "Date", json!(365)),
            ("datetime", "'1969-12-31 23:59:59'", "Timestamp", json!(-1000)),
            ("enum('a', 'b')", "'b'", "string", json!("b")),
            ("text character set latin1", "'ä'", "string", json!("ä")),
            ("blob", "x'00ff'", "bytes", json!("AP8=")),
        ];
        let record = check(&db, &[common(), own].concat()).await;
        assert_eq!(record["schema"]["fields"][0]["parameters"]["connect.decimal.precision"], "5");

        db.run("drop table t; set sql_mode = ''; create table t (day date); insert into t values ('0000-00-00')").await;
        let url = db.url().replace("jdbc:mariadb", "jdbc:mysql");
        db.worker("bulk", &[("connection.url", &url)]).fails_with("zeroDateTimeBehavior").await;
        let worker = db.worker(
            "bulk",
            &[("connection.url", &format!("{url}&zeroDateTimeBehavior=CONVERT_TO_NULL"))],
        );
        assert_eq!(first(&worker).await["payload"], json!({"day": null}));
    }
}
