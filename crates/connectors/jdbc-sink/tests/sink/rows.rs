//! Modes, order, types, tables and rejected records, with Confluent's class.

use crate::*;
use headwater_formats::Decimal;
use headwater_types::SplitMix64;
use std::collections::BTreeMap;

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn the_table_is_as_if_each_change_had_run_alone() {
    changes_keep_their_order(&Database::start().await).await;
}

pub async fn changes_keep_their_order<S>(db: &Database<S>) {
    db.clear().await;
    let mut task = db.task(UPSERT).await;
    let (mut model, mut random) = (BTreeMap::new(), SplitMix64::new(7));
    for batch in 0..4 {
        let mut records = Vec::new();
        for step in 0..1000 {
            let id = i32::try_from(random.draw() % 32).unwrap();
            if random.draw().is_multiple_of(5) {
                model.remove(&id);
                records.push(tombstone(id));
            } else {
                model.insert(id, format!("{id}|{batch}.{step}"));
                records.push(row(id, &format!("{batch}.{step}")));
            }
        }
        assert!(put(&mut task, batch * 1000, records).await.is_empty());
        assert_eq!(
            db.ask("SELECT * FROM t ORDER BY id").await,
            Vec::from_iter(model.values().cloned())
        );
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn each_mode_and_each_source_of_keys_writes_its_rows() {
    modes_and_keys(&Database::start().await).await;
}

pub async fn modes_and_keys<S>(db: &Database<S>) {
    db.clear().await;
    let both = || vec![row(1, "a"), row(1, "b")];
    put(&mut db.task("auto.create=true table.name.format=plain").await, 0, both()).await;
    assert_eq!(db.ask("SELECT * FROM plain").await, ["a", "b"]);
    put(&mut db.task("auto.create=true table.name.format=k pk.mode=kafka").await, 2, both()).await;
    assert_eq!(db.ask("SELECT * FROM k").await, ["t|0|2|a", "t|0|3|b"]);
    let mut task = db.task("auto.create=true pk.mode=record_key").await;
    assert_eq!(put(&mut task, 4, both()).await, [1]);
    let mut task = db.task("insert.mode=update pk.mode=record_key").await;
    put(&mut task, 6, vec![row(1, "c"), row(2, "absent"), row(1, "d")]).await;
    assert_eq!(db.ask("SELECT * FROM t").await, ["1|d"]);

    let text = |name| (name, optional(Type::String), Value::from(name));
    let wide = keyed(1, fields(vec![text("a"), text("secret"), text("c")]));
    let more =
        "auto.create=true table.name.format=w pk.mode=record_value pk.fields=c fields.whitelist=a";
    put(&mut db.task(more).await, 9, vec![wide]).await;
    assert_eq!(db.ask("SELECT * FROM w").await, ["c|a"]);
    let mut simple = row(0, "x");
    simple.key = Data::new(optional(Type::String).build().unwrap(), "name");
    let more = "auto.create=true table.name.format=s pk.mode=record_key pk.fields=k";
    put(&mut db.task(more).await, 10, vec![simple]).await;
    assert_eq!(db.ask("SELECT k, v FROM s").await, ["name|x"]);

    let string = || keyed(1, Data::new(optional(Type::String).build().unwrap(), "text"));
    let more = "auto.create=true table.name.format=r pk.mode=record_key";
    assert!(put(&mut db.task(more).await, 11, vec![string()]).await.is_empty());
    assert_eq!(db.ask("SELECT id, record_value FROM r").await, ["1|text"]);
    let mut task = db.task(&format!("{more} fields.whitelist=a")).await;
    assert!(rejection(&mut task, string()).await.contains("field lists"));
    all_columns_of_a_key_find_the_row_and_all_others_change(db).await;
}

async fn all_columns_of_a_key_find_the_row_and_all_others_change<S>(db: &Database<S>) {
    db.clear().await;
    let int = |name, number: i32| (name, optional(Type::Int32), Value::from(number));
    let key = |a, b| fields(vec![int("a", a), int("b", b)]);
    let record =
        |a, b, x: i32| Record::new("t", key(a, b), fields(vec![int("x", x), int("y", -x)]));
    let mut task = db.task(UPSERT).await;
    let first = vec![record(1, 1, 1), record(1, 2, 2), record(2, 1, 3), record(2, 2, 4)];
    assert!(put(&mut task, 0, first).await.is_empty());
    let changes = vec![record(1, 2, 5), Record::new("t", key(2, 2), Data::NULL)];
    assert!(put(&mut task, 4, changes).await.is_empty());
    let mut task = db.task("insert.mode=update pk.mode=record_key").await;
    assert!(put(&mut task, 6, vec![record(2, 1, 6)]).await.is_empty());
    let rows = db.ask("SELECT a, b, x, y FROM t ORDER BY a, b").await;
    assert_eq!(rows, ["1|1|1|-1", "1|2|5|-5", "2|1|6|-6"]);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn connects_types_get_confluents_columns() {
    let db = Database::start().await;
    let texts = Value::Array(vec!["a\"\\,{".into(), Value::Null]);
    let value = fields(vec![
        ("a", optional(Type::Int8), (-8i8).into()),
        ("b", optional(Type::Int64), i64::MIN.into()),
        ("c", optional(Type::Float32), f32::NAN.into()),
        ("d", optional(Type::Float64), 0.1f64.into()),
        ("e", optional(Type::Boolean), true.into()),
        ("f", optional(Type::Bytes), Value::Bytes(vec![0, 255].into())),
        ("g", SchemaBuilder::decimal(2), Decimal::new(-1250, 2).unwrap().into()),
        ("h", SchemaBuilder::date(), Value::Date(-719_163)),
        ("i", SchemaBuilder::time(), Value::Time(1500)),
        ("j", SchemaBuilder::timestamp(), Value::Timestamp(1)),
        ("k", array(optional(Type::String)), texts),
        ("l", optional(Type::String).default_value("it's"), Value::Null),
    ]);
    let mut task = db.task("auto.create=true db.timezone=Asia/Tokyo").await;
    assert!(put(&mut task, 0, vec![keyed(1, value)]).await.is_empty());
    assert_eq!(
        db.types("t").await,
        "smallint, bigint, real, double precision, boolean, bytea, numeric, date, \
         time without time zone, timestamp without time zone, text[], text"
    );
    let expected = r#"-8|-9223372036854775808|NaN|0.1|t|\x00ff|-12.50|0001-12-31 BC|00:00:01.5|1970-01-01 09:00:00.001|{"a\"\\,{",NULL}|∅"#;
    assert_eq!(db.ask("TABLE t").await, [expected]);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn names_stay_data_and_tables_widen() {
    let db = Database::start().await;
    let odd = "A\"; DROP TABLE x.y --";
    let record = |topic: &str, column: SchemaBuilder| {
        let mut record = keyed(1, fields(vec![(odd, column, "new".into())]));
        record.topic = topic.into();
        record
    };
    let mut task = db.task(&format!("{UPSERT} auto.evolve=true")).await;
    let records = vec![row(1, "a"), record("t", optional(Type::String))];
    put(&mut task, 0, records).await;
    assert_eq!(db.ask(r#"SELECT v, "A""; DROP TABLE x.y --" FROM t"#).await, ["a|new"]);

    db.ask("CREATE TABLE old (id int PRIMARY KEY)").await;
    let topics = ["a.b\"c", "postgres.public.old"];
    put(&mut task, 2, topics.map(|topic| record(topic, optional(Type::String))).into()).await;
    assert_eq!(db.ask(r#"TABLE public."a.b""c"; TABLE old"#).await, ["1|new", "1|new"]);

    let required = keyed(1, fields(vec![("w", SchemaBuilder::new(Type::Int32), 1.into())]));
    let reason = rejection(&mut db.task("").await, required.clone()).await;
    assert!(reason.contains("auto.evolve=true"), "{reason}");
    let error = db.task("table.name.format=absent").await.put(&[required]).await.unwrap_err();
    assert!(!error.is_transient() && error.to_string().contains("auto.create=true"), "{error}");
    a_missing_column_rejects_only_its_records(&db).await;
}

pub async fn a_missing_column_rejects_only_its_records<S>(db: &Database<S>) {
    db.clear().await;
    let wider = || keyed(2, fields(vec![("w", optional(Type::Int32), 2.into())]));
    let mut task = db.task(UPSERT).await;
    assert_eq!(put(&mut task, 0, vec![row(1, "a"), wider(), wider(), row(3, "c")]).await, [1, 2]);
    db.ask("ALTER TABLE t ADD w int").await;
    assert!(put(&mut task, 4, vec![wider()]).await.is_empty());
    assert_eq!(db.ask("SELECT * FROM t ORDER BY id").await, ["1|a|∅", "2|∅|2", "3|c|∅"]);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn only_the_bad_records_are_rejected() {
    let db = Database::start().await;
    db.ask(
        "CREATE DOMAIN short AS varchar(3);
         CREATE TABLE t (id int PRIMARY KEY, v short CHECK (v <> 'bad') UNIQUE DEFERRABLE INITIALLY DEFERRED)",
    )
    .await;
    let mut task = db.task(UPSERT).await;
    let schemaless = keyed(7, Data::schemaless("x"));
    let records =
        vec![row(1, "a"), row(2, "bad"), row(3, "long"), row(4, "\0"), schemaless, row(5, "b")];
    assert_eq!(put(&mut task, 0, records).await, [1, 2, 3, 4]);
    // This constraint fails at the commit.
    assert_eq!(put(&mut task, 6, vec![row(6, "a"), row(7, "c")]).await, [0]);
    assert_eq!(db.ask("TABLE t ORDER BY id").await, ["1|a", "5|b", "7|c"]);

    db.ask("CREATE TABLE n (id int PRIMARY KEY, v int)").await;
    let mut task = db.task(&format!("{UPSERT} table.name.format=n")).await;
    assert_eq!(put(&mut task, 8, vec![row(1, "x"), row(2, "2")]).await, [0]);
    db.ask("ALTER TABLE n ALTER v TYPE text").await;
    assert!(put(&mut task, 10, vec![row(1, "x")]).await.is_empty());
}

#[test]
fn only_the_mode_record_key_uses_keys() {
    let sink = JdbcSink;
    for (mode, uses_keys) in [("none", false), ("record_value", false), ("record_key", true)] {
        let given = [
            ("connector.class", "io.confluent.connect.jdbc.JdbcSinkConnector"),
            ("connection.url", "jdbc:postgresql://127.0.0.1/shop"),
            ("connection.user", "sink"),
            ("pk.mode", mode),
        ];
        let given = given.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        let settings = Settings::parse(sink.settings(), &given).unwrap();
        assert_eq!(sink.uses_keys(&settings), uses_keys, "{mode}");
        assert!(!sink.copies_tables(&settings));
        let mut upserts = given;
        upserts.insert("insert.mode".to_owned(), "upsert".to_owned());
        let settings = Settings::parse(sink.settings(), &upserts).unwrap();
        assert_eq!(sink.copies_tables(&settings), mode != "none", "{mode}");
    }
}
