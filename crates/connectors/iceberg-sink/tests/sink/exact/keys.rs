//! The columns that only a topic's table has. The round `iceberg-current-rows` runs its statement in DuckDB.

use super::*;

const ENVELOPE: &str = "tables.record-layout=envelope";

/// Opens a topic's task, and gives its next offset.
async fn open(mock: &Mock, context: &SinkContext) -> (Task, i64) {
    let mut given = settings(mock.port, ENVELOPE).given().clone();
    given.insert("headwater.iceberg.topic.id".to_owned(), "topic".to_owned());
    given.insert("topics".to_owned(), "t".to_owned());
    let settings = Settings::parse(IcebergSink::default().settings(), &given).unwrap();
    let opened = open_in(context.clone(), mock.sink(), &settings, StartReason::Continued).await;
    opened.map(|(task, next)| (task, next.unwrap_or(0))).unwrap()
}

/// A struct takes no field twice.
fn misfit() -> Data {
    Data::schemaless(Value::Map(vec![("id".into(), 1_i64.into()); 2]))
}

/// Appends a record with a new task, and gives its row.
async fn append_keyed(mock: &Mock, key: Data, value: Data) -> Row {
    let (mut task, offset) = open(mock, &SinkContext::default()).await;
    let mut record = record(offset, value);
    record.key = Data::new(of(Type::Bytes), Value::Bytes("k".into()));
    record.decoded_key = key;
    assert_eq!(write(&mut task, &[record]).await.unwrap(), [""; 0]);
    let rows = entries(&mock.table("db.t")).into_iter().flat_map(|entry| {
        let bytes = bytes::Bytes::from(read(get(get(&entry, "data_file"), "file_path")));
        let file = SerializedFileReader::new(bytes).unwrap();
        Vec::from_iter(file.get_row_iter(None).unwrap().map(Result::unwrap))
    });
    rows.into_iter().find(|it| it.to_string().contains(&format!(" offset: {offset},"))).unwrap()
}

#[tokio::test]
async fn keys_get_columns_beside_those_of_the_value() {
    let mock = Mock::start().await;
    for (key, value, row) in [
        (Data::NULL, "{}", ""),
        (Data::schemaless("a"), r#"{"": 1}"#, r#"_rest='{"":1}' _key='a'"#),
        (plain(r#"{"id": 7}"#), r#"{"_key": "own"}"#, "_key_2='own' _key__struct=(id=7)"),
        (v(&of(Type::Int32), 8), "{}", "_key__struct=(v=8)"),
        (plain("[]"), "{}", "_key__json='[]'"),
        (misfit(), r#"{"new": 1}"#, "new=1"),
    ] {
        assert_eq!(shown(&append_keyed(&mock, key, plain(value)).await), row);
    }
}

#[tokio::test]
async fn an_existing_table_keeps_its_columns_and_gets_the_new_ones() {
    let mock = Mock::start().await;
    append(&mock, ENVELOPE, plain(r#"{"_key": "own"}"#)).await;
    assert!(!mock.table("db.t").to_string().contains("generation"), "a user's connector");
    let row = append_keyed(&mock, v(&of(Type::Int32), 8), plain(r#"{"_key": "own"}"#)).await;
    assert_eq!(shown(&row), "_key='own' _key_2=(v=8)");
    let canonical = format!("{:?}", br#"R{"v":8}"#);
    let parts = format!(r#"generation: 0, kind: "value", canonical_key: {canonical}"#);
    assert!(row.to_string().contains(&parts), "{row}");
}

#[tokio::test]
async fn a_canonical_key_has_its_types_name_without_the_namespace() {
    let mock = Mock::start().await;
    for (name, canonical) in [
        ("a.Order", r#"Order{"id":1}"#),
        ("b.c.Order", r#"Order{"id":1}"#),
        ("a.User", r#"User{"id":1}"#),
    ] {
        let schema = named(Type::Struct, name, &[("id", of(Type::Int32))]);
        let row = append_keyed(&mock, Data::new(schema, parts([1.into()])), plain("7")).await;
        let part = format!("canonical_key: {:?}", canonical.as_bytes());
        assert!(row.to_string().contains(&part), "{row}");
    }
}

#[tokio::test]
async fn a_catalog_that_refuses_a_keys_column_is_not_asked_for_each_record() {
    let mock = Mock::start().await;
    append_keyed(&mock, Data::NULL, plain("7")).await;
    let (mut task, first) = open(&mock, &SinkContext::default()).await;
    let records = Vec::from_iter((first..first + 5).map(|offset| {
        let mut record = record(offset, plain("7"));
        record.decoded_key = Data::schemaless("k");
        record
    }));
    // The task asks for the whole batch, and then for its first record.
    mock.state.lock().refusals = vec![400; 2];
    assert_eq!(write(&mut task, &records).await.unwrap(), [""; 0]);
    let table = mock.table("db.t");
    assert!(!table["schemas"].to_string().contains(r#""_key""#), "{table}");
    assert_eq!(entries(&table).len(), 2);
}

#[tokio::test]
async fn a_tombstone_differs_from_an_empty_value() {
    let mock = Mock::start().await;
    for (value, kind) in
        [(Data::NULL, "tombstone"), (plain("{}"), "value"), (plain(r#"{"a": null}"#), "value")]
    {
        let row = append_keyed(&mock, Data::schemaless("k"), value).await;
        assert!(row.to_string().contains(&format!(r#"kind: "{kind}""#)), "{row}");
    }
}

#[tokio::test]
async fn a_key_that_fits_no_column_still_creates_the_table() {
    assert_eq!(shown(&append_keyed(&Mock::start().await, misfit(), plain("7")).await), "value=7");
}

#[tokio::test]
async fn keys_add_few_fields() {
    let mock = Mock::start().await;
    for number in 0..80 {
        let key = plain(&format!(r#"{{"a{number}": {{"b": 1, "c": 1, "d": 1}}}}"#));
        append_keyed(&mock, key, plain("{}")).await;
    }
    let row = append_keyed(&mock, Data::schemaless("late"), plain(r#"{"a": 1}"#)).await;
    assert_eq!(shown(&row), r#"a=1 _key__json='"late"'"#);
    assert!(mock.table("db.t")["last-column-id"].as_i64() < Some(85));
}

#[tokio::test]
async fn a_catalog_that_drops_comments_gets_rows_without_keys() {
    for is_new in [true, false] {
        let mock = Mock::start().await;
        mock.state.lock().drops_docs = true;
        if !is_new {
            append(&mock, ENVELOPE, plain("7")).await;
        }
        for _ in 0..3 {
            let row = append_keyed(&mock, Data::schemaless("k"), plain("7")).await;
            assert_eq!(shown(&row), "value=7");
        }
        assert!(!mock.table("db.t").to_string().contains("_key_2"));
    }
}

#[tokio::test]
async fn the_statement_is_short_and_no_name_precedes_the_table() {
    let wide = Json::from_iter((0..400).map(|it| (format!("column{it}"), 1))).to_string();
    for (value, is_cdc, part) in [
        (r#"{"{table}": 1, "a\"b": 1}"#, false, r#"SELECT t."{table}", t."a""b", t._kafka FROM"#),
        (r#"{"_ROW_rank": 1, "a\nb": 1}"#, false, "SELECT * FROM by_key t\nWHERE _row2_rank = 1"),
        (&wide, false, "SELECT * FROM"),
        (r#"{"op": "c", "after": {"id": 1}}"#, true, "SELECT _row_after.* FROM"),
        (r#"{"op": "c", "after": "noon"}"#, false, "SELECT t.op, t.after,"),
        (r#"{"__deleted": false}"#, true, "t.__deleted IS DISTINCT FROM true"),
    ] {
        let (mock, context) = (Mock::start().await, SinkContext::default());
        append_keyed(&mock, Data::NULL, plain(value)).await;
        open(&mock, &context).await.0.tick().await.unwrap();
        let fact = context.progress.all().remove("current_rows").unwrap();
        let statement = fact["statement"].as_str().unwrap();
        let after_table = statement.split_once("{table}").unwrap().1;
        assert!(after_table.starts_with(" WHERE") && after_table.contains(part), "{statement}");
        assert!(statement.len() < 1200, "{statement}");
        assert_eq!(fact["is_cdc"], is_cdc);
    }
}
