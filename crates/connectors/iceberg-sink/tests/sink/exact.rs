//! Tables that keep each value. The round `iceberg-values` tests them with the converters and a foreign reader.

mod ids;
mod keys;

use crate::*;
use headwater_formats::{Decimal, Logical, Schema, SchemaBuilder, Type, Value};
use parquet::record::{Field, Row};

const EXACT: &str = "tables.exact-values=true";

fn of(kind: Type) -> Schema {
    SchemaBuilder::new(kind).optional().build().unwrap()
}

fn named(kind: Type, name: &str, fields: &[(&str, Schema)]) -> Schema {
    let builder = SchemaBuilder::new(kind).name(name).optional();
    fields.iter().fold(builder, |all, it| all.field(it.0, it.1.clone())).build().unwrap()
}

fn union(branches: &[(&str, Schema)]) -> Schema {
    named(Type::Struct, "io.confluent.connect.avro.Union", branches)
}

fn debezium(kind: Type, name: &str) -> Schema {
    named(kind, &format!("io.debezium.time.{name}"), &[])
}

fn parts<const N: usize>(values: [Value; N]) -> Value {
    Value::Struct(values.into())
}

/// A record with the one field `v`.
fn v(schema: &Schema, value: impl Into<Value>) -> Data {
    Data::new(named(Type::Struct, "R", &[("v", schema.clone())]), parts([value.into()]))
}

fn numeric(scale: i32, unscaled: u8) -> Data {
    let fields = [("scale", of(Type::Int32)), ("value", of(Type::Bytes))];
    let value = parts([scale.into(), Value::Bytes(vec![unscaled].into())]);
    v(&named(Type::Struct, "io.debezium.data.VariableScaleDecimal", &fields), value)
}

fn plain(text: &str) -> Data {
    from_json(0, text).value
}

/// The columns that are not null, apart from `_kafka`.
fn shown(row: &Row) -> String {
    let columns = row.get_column_iter().filter(|it| it.0 != "_kafka" && *it.1 != Field::Null);
    let columns = columns.map(|(name, value)| match value {
        Field::Group(row) => format!("{name}=({})", shown(row)),
        Field::Str(text) => format!("{name}='{text}'"),
        Field::Date(_) | Field::TimeMicros(_) | Field::TimestampMicros(_) => {
            format!("{name}={value:?}")
        }
        _ => format!("{name}={value}"),
    });
    Vec::from_iter(columns).join(" ")
}

/// Appends the value with a new task, and gives its row.
async fn append(mock: &Mock, pairs: &str, value: Data) -> String {
    let files = || {
        let table = mock.state.lock().tables.get("db.t").cloned();
        Vec::from_iter(
            table
                .iter()
                .flat_map(entries)
                .map(|it| get(get(&it, "data_file"), "file_path").clone()),
        )
    };
    let (before, (mut task, next)) = (files(), mock.open(pairs).await);
    assert_eq!(write(&mut task, &[record(next.unwrap_or(0), value)]).await.unwrap(), [""; 0]);
    let new = files().into_iter().find(|it| !before.contains(it)).unwrap();
    let file = SerializedFileReader::new(bytes::Bytes::from(read(&new))).unwrap();
    shown(&file.get_row_iter(None).unwrap().next().unwrap().unwrap())
}

/// A sink without exact values first writes `earlier`, as version 0.1.2 did.
async fn check(earlier: &[Data], cases: &[(Data, &str)]) -> Json {
    let mock = Mock::start().await;
    for value in earlier {
        append(&mock, "", value.clone()).await;
    }
    for (value, row) in cases {
        assert_eq!(append(&mock, EXACT, value.clone()).await, *row);
    }
    mock.table("db.t")["schemas"].as_array().unwrap().last().unwrap()["fields"].clone()
}

#[tokio::test]
async fn each_type_of_a_field_has_its_own_column() {
    let cases = [
        (r#"{"code": 12345}"#, "code=12345"),
        (r#"{"code": "01234"}"#, "code__string='01234'"),
        (r#"{"code": "7"}"#, "code__string='7'"),
        (r#"{"code": 10.5}"#, "code__double=10.5"),
        (r#"{"code": 3.0}"#, "code=3"),
        (r#"{"code": []}"#, r#"_rest='{"code":[]}'"#),
        (r#"{"code": [1, "a"]}"#, r#"code__json='[1,"a"]'"#),
        (r#"{"code": [1, 2.5]}"#, "code__list=[1.0, 2.5]"),
        (r#"{"code": {}}"#, "code__struct=()"),
        (r#"{"code": {"a": true}}"#, "code__struct=(a=true)"),
    ];
    check(&[], &cases.map(|it| (plain(it.0), it.1))).await;
}

#[tokio::test]
async fn a_name_that_is_taken_gets_a_number() {
    let mock = Mock::start().await;
    let pairs =
        format!("{EXACT} tables.record-layout=envelope tables.default-partition-by=bucket(p,2)");
    for (text, row) in [
        (r#"{"_kafka": {"offset": 9}, "p": 1, "P": 2}"#, "_kafka_2=(offset=9) p=1 P_2=2"),
        (r#"{"P_2": 3, "P": 4, "p_bucket": 5}"#, "P_2=4 P_2_2=3 p_bucket_2=5"),
        (r#"{"a.b": 1, "a": {"b": 2}, "": 3}"#, r#"a.b=1 a=(b_2=2) _rest='{"":3}'"#),
        ("7", "value=7"),
    ] {
        assert_eq!(append(&mock, &pairs, plain(text)).await, row);
    }
}

#[tokio::test]
async fn a_comment_gives_a_column_to_a_renamed_field() {
    let mock = Mock::start().await;
    append(&mock, EXACT, plain(r#"{"old": 1}"#)).await;
    mock.state.lock().tables.get_mut("db.t").unwrap()["schemas"][0]["fields"][0]["doc"] =
        "Values of the field new".into();
    assert_eq!(append(&mock, EXACT, plain(r#"{"new": 2}"#)).await, "old=2");
}

#[tokio::test]
async fn a_catalog_that_drops_comments_fails_the_task_after_one_column() {
    let mock = Mock::start().await;
    mock.state.lock().drops_docs = true;
    append(&mock, EXACT, plain(r#"{"a": {"b": 1}}"#)).await;
    let (mut task, _) = mock.open(EXACT).await;
    let error = write(&mut task, &[from_json(1, r#"{"a": {"b": "x"}}"#)]).await.unwrap_err();
    assert!(error.to_string().contains("the comment of the column b__string,"), "{error}");
    assert_eq!(mock.table("db.t")["last-column-id"], 3);
}

#[tokio::test]
async fn a_number_keeps_its_large_exponent() {
    for number in ["1e-9000".to_owned(), format!("-{}e9000", "7".repeat(50))] {
        let row = format!("v__json='{number}'");
        check(&[], &[(plain(&format!(r#"{{"v": {number}}}"#)), &row)]).await;
    }
}

#[tokio::test]
async fn values_beyond_the_limits_are_json() {
    let (mock, pairs) = (Mock::start().await, format!("{EXACT} tables.record-layout=envelope"));
    let ids = |count| Json::from_iter((0..count).map(|it| (format!("k{it:04}"), 1))).to_string();
    let long = "n".repeat(4097);
    for (text, part) in [
        (
            format!(r#"{{"ids": {}}}"#, ids(258)),
            r#"k0255=1 _rest='{"k0256":1,"k0257":1}')"#.to_owned(),
        ),
        (
            format!("{}1{}", r#"{"a":"#.repeat(32), "}".repeat(32)),
            r#"(a__json='{"a":{"a":1}}')"#.to_owned(),
        ),
        (format!(r#"{{"{long}": 1}}"#), format!(r#"_rest='{{"{long}":1}}'"#)),
        (ids(501), "k0500=1".to_owned()),
        (ids(502), r#"_rest='{"k0501":1}'"#.to_owned()),
    ] {
        let row = append(&mock, &pairs, plain(&text)).await;
        assert!(row.contains(&part), "{row}");
    }
    let mock = Mock::start().await;
    assert!(
        append(&mock, &pairs, plain(&ids(2001))).await.ends_with(r#"k1999=1 _rest='{"k2000":1}'"#)
    );
    assert!(mock.rows("db.t")[0].contains("_kafka: {partition: 0, offset: 0"));
}

#[tokio::test]
async fn a_field_that_becomes_a_union_keeps_its_column() {
    let both = union(&[("string", of(Type::String)), ("int", of(Type::Int32))]);
    let text = v(&both, parts(["b".into(), Value::Null]));
    let number = v(&both, parts([Value::Null, 8.into()]));
    check(&[], &[(text.clone(), "v=(string='b')"), (number.clone(), "v=(int=8)")]).await;
    check(&[], &[(v(&of(Type::String), "a"), "v='a'"), (text, "v='b'"), (number, "v__int=8")])
        .await;

    let event = |name| (name, named(Type::Struct, name, &[("id", of(Type::Int32))]));
    let (old, both, id) =
        (event("Placed").1, union(&["Placed", "Paid"].map(event)), || parts([1.into()]));
    let (placed, paid) = (|| parts([id(), Value::Null]), || parts([Value::Null, id()]));
    let cases = [(v(&both, paid()), "v__struct=(Paid=(id=1))"), (v(&both, placed()), "v=(id=1)")];
    check(&[v(&old, id())], &cases).await;
    let cases =
        [(Data::new(both.clone(), paid()), "Paid=(id=1)"), (Data::new(both, placed()), "id=1")];
    check(&[Data::new(old, id())], &cases).await;
}

#[tokio::test]
async fn a_changed_type_widens_its_column_or_gets_another() {
    let decimal = |scale| {
        v(&SchemaBuilder::decimal(scale).build().unwrap(), Decimal::new(1255, scale).unwrap())
    };
    let nanos = SchemaBuilder::new(Type::Int64).parameter(Logical::AVRO_TIME, "timestamp-nanos");
    let cases = [
        (v(&of(Type::Int32), 7), "v=7"),
        (v(&of(Type::Int64), 1_i64 << 32), "v=4294967296"),
        (v(&of(Type::Float64), 3.0), "v__double=3.0"),
        (v(&of(Type::String), "a"), "v__string='a'"),
        (v(&of(Type::Bytes), Value::Bytes("a".into())), "v__binary=[97]"),
        (decimal(1), "v__decimal=125.5"),
        (decimal(2), "v__decimal_2=12.55"),
        (v(&SchemaBuilder::date().build().unwrap(), Value::Date(2)), "v__date=Date(2)"),
        (
            v(&nanos.build().unwrap(), 1001_i64),
            r#"v__timestamptz=TimestampMicros(1) v__json='"1970-01-01T00:00:00.000001001Z"'"#,
        ),
    ];
    check(&[], &cases).await;
}

#[tokio::test]
async fn recursive_and_empty_structs_and_undeclared_members_are_kept() {
    let again = SchemaBuilder::reference(0).optional().build().unwrap();
    let node = named(Type::Struct, "Node", &[("mark", of(Type::Struct)), ("next", again)]);
    let node = node.clone().with_definitions(vec![node]).unwrap();
    let last = parts([parts([]), Value::Null, plain(r#"{"more": 1}"#).value]);
    let cases = [
        (
            Data::new(node.clone(), parts([Value::Null, last.clone()])),
            r#"next='{"mark":{},"more":1}'"#,
        ),
        (Data::new(node, last), "mark=() more=1"),
    ];
    check(&[], &cases).await;
}

#[tokio::test]
async fn debeziums_types_become_icebergs() {
    let (int, long) = (|it| debezium(Type::Int32, it), |it| debezium(Type::Int64, it));
    let zoned = debezium(Type::String, "ZonedTimestamp");
    for (value, kind, row) in [
        (v(&int("Date"), -2), "date", "v=Date(-2)"),
        (v(&int("Time"), 2), "time", "v=TimeMicros(2000)"),
        (v(&long("MicroTime"), -1_i64), "time", "v__long=-1"),
        (v(&long("Timestamp"), 2_i64), "timestamp", "v=TimestampMicros(2000)"),
        (v(&long("MicroTimestamp"), i64::MAX), "timestamp", "v__long=9223372036854775807"),
        (v(&zoned, "1970-01-01T01:00:01+01:00"), "timestamptz", "v=TimestampMicros(1000000)"),
        (v(&zoned, "9999-12-31T23:59:59Z"), "timestamptz", "v=TimestampMicros(253402300799000000)"),
        (v(&zoned, "infinity"), "timestamptz", "v__string='infinity'"),
        (numeric(1, 125), "decimal(38, 18)", "v=12.500000000000000000"),
        (numeric(40, 1), "decimal(38, 18)", "v__json='0.0000000000000000000000000000000000000001'"),
        (v(&int("Date").to_builder().default_value(5).build().unwrap(), Value::Null), "date", ""),
    ] {
        assert_eq!(check(&[], &[(value, row)]).await[0]["type"], kind);
    }
}

#[tokio::test]
async fn the_columns_of_an_earlier_table_are_still_filled() {
    let day =
        || v(&debezium(Type::Int32, "Date").to_builder().set_optional(false).build().unwrap(), 2);
    assert_eq!(check(&[day()], &[(day(), "v=2 v__date=Date(2)")]).await[0]["required"], true);
    check(&[day()], &[(plain(r#"{"v": "x"}"#), "v__string='x'")]).await;
    check(
        &[numeric(1, 125)],
        &[(numeric(1, 125), "v=(scale=1 value=[125]) v__decimal=12.500000000000000000")],
    )
    .await;
    let time = v(&SchemaBuilder::timestamp().build().unwrap(), Value::Timestamp(0));
    let cases = [
        (r#"{"v": "1970-01-01T00:00:01.000000000Z"}"#, "v=TimestampMicros(1000000)"),
        (
            r#"{"v": "1970-01-01T00:00:00.0000011Z"}"#,
            r#"v=TimestampMicros(1) v__json='"1970-01-01T00:00:00.0000011Z"'"#,
        ),
    ];
    check(&[time], &cases.map(|it| (plain(it.0), it.1))).await;
    let cases = [
        (r#"{"d": "1.10"}"#, "d__string='1.10'"),
        (r#"{"d": "9007199254740993"}"#, "d__string='9007199254740993'"),
        (r#"{"d": "1.5"}"#, "d=1.5 d__string='1.5'"),
        (r#"{"n": "3.0"}"#, "n__string='3.0'"),
        (r#"{"n": 2.5}"#, "n__double=2.5"),
        (r#"{"n": "01234"}"#, "n__string='01234'"),
        (r#"{"n": "12"}"#, "n=12 n__string='12'"),
        (r#"{"s": 5}"#, "s='5' s__long=5"),
        (r#"{"s": {"a": 1}}"#, r#"s='{"a":1}'"#),
        (r#"{"l": [1, "+49"]}"#, r#"l__json='[1,"+49"]'"#),
    ];
    check(
        &[r#"{"n": 1, "d": 0.5, "s": "a", "l": [1]}"#, r#"{"n": 1.5}"#].map(plain),
        &cases.map(|it| (plain(it.0), it.1)),
    )
    .await;
}
