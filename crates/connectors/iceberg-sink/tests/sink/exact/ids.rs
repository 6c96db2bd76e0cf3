//! JSON objects whose keys are ids.

use super::*;

fn cart(number: i64, id: &str) -> Record {
    from_json(number, &format!(r#"{{"n": {number}, "items": {{"{id}": 1}}}}"#))
}

/// The count of the schemas, and their size.
fn schemas(mock: &Mock) -> (usize, usize) {
    let all = mock.table("db.t")["schemas"].take();
    (all.as_array().unwrap().len(), all.to_string().len())
}

#[tokio::test]
async fn a_batch_changes_the_schema_once() {
    for pairs in [EXACT, ""] {
        let mock = Mock::start().await;
        let records = Vec::from_iter((0..100).map(|it| cart(it, &format!("id-{it}"))));
        assert_eq!(write(&mut mock.open(pairs).await.0, &records).await.unwrap(), [""; 0]);
        assert_eq!(schemas(&mock).0, 2);
        assert_eq!(mock.table("db.t")["last-column-id"], 102);
        assert_eq!(entries(&mock.table("db.t")).len(), 2);
        assert_eq!(mock.rows("db.t").iter().filter(|it| it.contains("id-99: 1")).count(), 1);
    }
}

#[tokio::test]
async fn a_later_record_takes_no_earlier_ones_place() {
    let mock = Mock::start().await;
    let texts = [r#"{"a": 1}"#, r#"{"b": 1, "c": []}"#, r#"{"c": 1}"#];
    let records = Vec::from_iter((0..).zip(texts).map(|it| from_json(it.0, it.1)));
    assert_eq!(write(&mut mock.open("").await.0, &records).await.unwrap(), [""; 0]);
    assert_eq!(mock.rows("db.t").len(), 3);
}

#[tokio::test]
async fn ids_that_come_one_by_one_soon_get_no_columns() {
    for (length, changes_max) in [(36, 34), (255, 34), (4000, 1)] {
        let mock = Mock::start().await;
        let (mut task, _) = mock.open(EXACT).await;
        let id = |number| format!("{number:0length$}");
        for number in 0..100 {
            assert_eq!(task.put(&[cart(number, &id(number))]).await.unwrap().rejected, []);
        }
        task.flush().await.unwrap();
        let (count, bytes) = schemas(&mock);
        assert!(count <= changes_max && bytes < 200_000, "{count} schemas of {bytes} bytes");
        let rows = mock.rows("db.t");
        assert!(rows.iter().any(|it| it.contains(&format!(r#"_rest: "{{"{}":1}}""#, id(99)))));
        let named = from_json(100, r#"{"items": {"total": 5}}"#);
        assert_eq!(write(&mut task, &[named]).await.unwrap(), [""; 0]);
        assert!(mock.rows("db.t").iter().any(|it| it.contains("total: 5")));
    }
}

#[tokio::test]
async fn the_stored_schemas_of_a_wide_table_have_a_limit() {
    let mock = Mock::start().await;
    let (mut task, _) = mock.open(EXACT).await;
    let group = |number: i64| format!("{number}{}", "g".repeat(240));
    let all = Json::from_iter((0..400).map(|it| (group(it), serde_json::json!({"a": 1}))));
    task.put(&[from_json(0, &all.to_string())]).await.unwrap();
    for number in 1..60 {
        let record = from_json(number, &format!(r#"{{"{}": {{"b": 1}}}}"#, group(number)));
        assert_eq!(task.put(&[record]).await.unwrap().rejected, []);
    }
    task.flush().await.unwrap();
    let (count, bytes) = schemas(&mock);
    assert!(count < 20 && bytes < 4 << 20, "{count} schemas of {bytes} bytes");
    let has_value = |it: &&String| it.contains("b: 1") || it.contains(r#"{"b":1}"#);
    assert_eq!(mock.rows("db.t").iter().filter(has_value).count(), 59);
}
