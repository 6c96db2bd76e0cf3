//! Envelopes and logical types, with Debezium's class.

use crate::*;

pub const CLASS: &str = "connector.class=io.debezium.connector.jdbc.JdbcSinkConnector \
    insert.mode=upsert primary.key.mode=record_key schema.evolution=basic";

pub fn event(op: &str, id: i32, after: Data) -> Record {
    let source = fields(vec![("table", optional(Type::String), "Or.ders".into())]);
    let part = |name, data: Data| (name, data.schema.unwrap().to_builder(), data.value);
    let parts = vec![
        part("after", after),
        part("source", source),
        ("op", optional(Type::String), op.into()),
    ];
    let mut record = keyed(id, named("shop.public.Orders.Envelope", parts));
    record.topic = "shop.public.Orders".into();
    record
}

pub fn of(kind: Type, name: &str) -> SchemaBuilder {
    optional(kind).name(format!("io.debezium.{name}"))
}

fn change(op: &str, id: i32, text: &str) -> Record {
    let json = optional(Type::String).name("io.debezium.data.Json");
    let secret = ("secret", optional(Type::String), "hidden".into());
    event(op, id, fields(vec![("V", json, text.into()), secret]))
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn envelopes_change_the_table() {
    let db = Database::start().await;
    envelopes(&db, "shop_public_orders").await;

    let more = "quote.identifiers=true collection.name.format=public.${source.table} field.include.list=id,V";
    let mut task = db.task(&format!("{CLASS} {more}")).await;
    let records = vec![change("c", 1, "1"), change("d", 1, ""), tombstone(1), change("t", 0, "")];
    assert!(put(&mut task, 10, records).await.is_empty());
    assert_eq!(db.ask(r#"SELECT "V", * FROM "Or.ders""#).await, ["1|1|1"]);
}

pub async fn envelopes<S>(db: &Database<S>, table: &str) {
    db.clear().await;
    let more =
        "delete.enabled=true truncate.enabled=true field.exclude.list=shop.public.Orders:secret";
    let mut task = db.task(&format!("{CLASS} {more}")).await;
    let same = "__debezium_unavailable_value";
    let records = vec![
        change("d", 8, ""),
        change("r", 9, "9"),
        change("t", 0, ""),
        change("c", 1, "1"),
        change("c", 2, "2"),
        change("u", 1, "[1]"),
        change("u", 1, same),
        change("u", 1, same),
        change("d", 2, ""),
        change("u", 4, same),
        change("?", 3, "3"),
    ];
    assert_eq!(put(&mut task, 0, records).await, [10]);
    assert_eq!(db.ask(&format!("SELECT * FROM {table} ORDER BY id")).await, ["1|[1]", "4|∅"]);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn logical_types_get_their_columns() {
    let db = Database::start().await;
    let bytes = |bytes: &'static [u8]| Value::Bytes(bytes.into());
    let scaled = of(Type::Struct, "data.VariableScaleDecimal")
        .field("scale", optional(Type::Int32).build().unwrap())
        .field("value", optional(Type::Bytes).build().unwrap());
    let uuid = "00000000-0000-0000-0000-000000000001";
    let after = fields(vec![
        ("a", of(Type::Int32, "time.Date"), 1.into()),
        ("b", of(Type::Int64, "time.MicroTime"), 1i64.into()),
        ("c", of(Type::Int64, "time.MicroTimestamp"), 9_223_372_036_825_200_000i64.into()),
        ("d", of(Type::String, "time.ZonedTimestamp"), "2020-01-02T03:04:05.6Z".into()),
        ("e", of(Type::String, "time.ZonedTime"), "03:04:05Z".into()),
        ("f", of(Type::Int64, "time.MicroDuration"), 90_000_000_001i64.into()),
        ("g", of(Type::String, "data.Uuid"), uuid.into()),
        ("h", of(Type::Bytes, "data.Bits").parameter("length", "4"), bytes(&[5])),
        ("i", scaled, Value::Struct(vec![1.into(), bytes(&[255])])),
        ("j", array(of(Type::Int32, "time.Date")), Value::Array(vec![0.into()])),
    ]);
    assert!(put(&mut db.task(CLASS).await, 0, vec![event("c", 1, after)]).await.is_empty());
    assert_eq!(
        db.types("shop_public_orders").await,
        "integer, date, time without time zone, timestamp without time zone, timestamp with time zone, \
         time with time zone, interval, uuid, bit(4), numeric, date[]"
    );
    let expected = format!(
        "1|1970-01-02|00:00:00.000001|infinity|2020-01-02 03:04:05.6+00|03:04:05+00|25:00:00.000001|{uuid}|0101|-0.1|{{1970-01-01}}"
    );
    assert_eq!(db.ask("TABLE shop_public_orders").await, [expected]);
}
