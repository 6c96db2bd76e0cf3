//! A new query has three-valued logic, and a stored query keeps its own.

use crate::service::*;
use headwater_sql_plan::Query;
use headwater_streams::TestDriver;

const SETTING: &str = "ksql.query.standard.nulls";
const OTHERS: &str =
    "CREATE OR REPLACE STREAM others AS SELECT rider, town FROM trips WHERE km NOT IN (1, 2)";

fn passes_null(service: &Service, query: &Query) -> bool {
    let mut driver = TestDriver::new(&query.topology("app", &service.runtime).unwrap()).unwrap();
    driver.send("trips", "ada", r#"{"town":"Ulm"}"#, 1).unwrap();
    assert_eq!(driver.shortcuts(), 1);
    !lines(&mut driver, "OTHERS").is_empty()
}

#[test]
fn only_a_reset_with_the_setting_changes_the_logic_of_a_stored_query() {
    let mut service = Service::with(&[TRIPS]);
    let mut query = service.query(OTHERS);
    assert!(!passes_null(&service, &query));

    query.settings.unset(SETTING);
    let record = serde_json::json!({"version": 1, "object": query}).to_string();
    service.catalog.apply(&format!("query/{}", query.id), Some(record.as_bytes()));
    let reset = format!("RESET QUERY {}", query.id);
    for statement in [OTHERS, &reset] {
        let kept = service.query(statement);
        assert!(passes_null(&service, &kept), "{statement}");
    }
    service.settings.set(SETTING, "true");
    let replaced = service.query(OTHERS);
    assert!(passes_null(&service, &replaced));
    let reset = service.query(&reset);
    assert!(!passes_null(&service, &reset));
}

#[test]
fn a_push_query_has_three_valued_logic() {
    let service = Service::with(&[TRIPS]);
    let (mut driver, rows) = service.push("SELECT town FROM trips WHERE NOT km = 1 EMIT CHANGES");
    for value in [r#"{"km":1}"#, r#"{"km":2}"#, "{}"] {
        driver.send("trips", "ada", value, 1).unwrap();
    }
    assert_eq!(rows.lock().unwrap().len(), 1);
}
