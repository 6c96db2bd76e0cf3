//! The details that a query gives to the processing log.

use crate::service::*;
use headwater_sql_formats::Part;

#[test]
fn a_problem_has_its_target_its_cause_and_a_bounded_record() {
    let mut service = Service::with(&[
        "CREATE STREAM s (k INT KEY, n BIGINT, t STRING) WITH (kafka_topic='s', format='json', partitions=1)",
    ]);
    let mut driver = service
        .start("CREATE STREAM o WITH (timestamp='n') AS SELECT k, n, 6 / n AS part, t FROM s");
    let mut problem = |key: &str, value: &str| {
        driver.send("s", key, value, 5).unwrap();
        let problem = service.problems.lock().unwrap().pop().unwrap();
        assert!(problem.message.ends_with(&problem.cause.unwrap()));
        (problem.target, String::from_utf8(problem.record.unwrap()).unwrap())
    };
    assert_eq!(problem("one", "{}"), (Some(Part::Key), "one".to_owned()));
    assert_eq!(problem("1", "{torn"), (Some(Part::Value), "{torn".to_owned()));
    assert_eq!(problem("1", r#"{"n": 0, "t": "a"}"#), (None, r#"[null,0,"a",5,0,2]"#.to_owned()));
    assert_eq!(problem("1", r#"{"n": -2}"#), (Some(Part::Value), "[-2,-3,null]".to_owned()));

    let long = "x".repeat(600_000);
    assert_eq!(problem("1", &long).1.len(), 512 << 10);
    let (_, row) = problem("1", &format!(r#"{{"n": 0, "t": "{long}"}}"#));
    assert!(row.len() <= 8 << 10 && row.ends_with("x\"]"), "{row}");
}
