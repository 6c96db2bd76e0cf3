//! The records, names and bytes that a later release must still understand.

use crate::service::*;
use headwater_formats::Value;
use headwater_sql_plan::{Catalog, Query};
use headwater_sql_syntax::Name;
use headwater_streams::TestDriver;
use std::collections::BTreeSet;

const SOURCE: &str = concat!(
    r#"{"name":"BIKES","kind":"TABLE","columns":"`ID` STRING KEY, `CHARGE` INTEGER","topic":"bikes","#,
    r#""key_format":{"format":"KAFKA"},"value_format":{"format":"JSON"},"read_only":false,"#,
    r#""sql":"CREATE TABLE BIKES (`ID` STRING PRIMARY KEY, `CHARGE` INTEGER) "#,
    r#"WITH (KAFKA_TOPIC='bikes', VALUE_FORMAT='json', PARTITIONS=3)"}"#,
);
const SQL: &str = "CREATE TABLE LOW AS SELECT ID, CHARGE * 2 AS TWICE FROM BIKES WHERE CHARGE < 20";

fn query_record() -> String {
    format!(
        concat!(
            r#"{{"version":1,"object":{{"id":"CTAS_LOW_1","kind":"CREATE","sql":"{0}","#,
            r#""settings":{{"auto.offset.reset":"earliest"}},"sources":[{1}],"#,
            r#""sink":{{"name":"LOW","kind":"TABLE","columns":"`ID` STRING KEY, `TWICE` INTEGER","#,
            r#""topic":"LOW","key_format":{{"format":"KAFKA"}},"value_format":{{"format":"JSON"}},"#,
            r#""read_only":false,"sql":"{0}"}},"partitions":{{"bikes":3}},"paused":false}}}}"#,
        ),
        SQL, SOURCE
    )
}

#[test]
fn the_record_of_a_query_stays_and_holds_no_secret() {
    let mut service = Service::with(&[BIKES]);
    service.settings.set("auto.offset.reset", "earliest");
    service.settings.set("ksql.streams.ssl.key.password", "hidden");
    let changes = service.run(SQL).changes;
    assert_eq!([&changes[0].key, &changes[1].key], ["source/LOW", "query/CTAS_LOW_1"]);
    let planned = concat!(
        r#""earliest","ksql.query.compares.times":"true","#,
        r#""ksql.query.repartition.sources.topics":"bikes","#,
        r#""ksql.query.sink.partitions":"3","ksql.query.standard.aggregates":"true","#,
        r#""ksql.query.standard.nulls":"true""#,
    );
    let record = query_record().replace(r#""earliest""#, planned);
    assert_eq!(str::from_utf8(changes[1].value.as_ref().unwrap()).unwrap(), record);
}

#[test]
fn a_record_alone_gives_the_same_store_and_bytes() {
    let (mut catalog, runtime) = (Catalog::default(), Service::with(&[]).runtime);
    catalog.apply("query/CTAS_LOW_1", Some(query_record().as_bytes()));
    let query = catalog.query(&Name::new("CTAS_LOW_1")).unwrap();
    let mut driver = TestDriver::new(&query.topology("app", &runtime).unwrap()).unwrap();
    driver.send("bikes", "b1", r#"{"charge":4}"#, 9).unwrap();
    let logged = driver.read::<Vec<u8>, Vec<u8>>("app-rows-changelog").unwrap().remove(0);
    assert_eq!([&logged.key[..], &logged.value], [&b"\x01\x06\x04b1"[..], b"\x01\x03\x10"]);

    let store = query.table_store(&runtime).unwrap();
    assert_eq!((&*store.name, store.key(&["b1".into()])), ("rows", logged.key.clone()));
    let row = store.row(&logged.key, None, &logged.value, 9).unwrap().unwrap();
    assert_eq!(row, ["b1".into(), 8.into(), 9_i64.into(), Value::Null, Value::Null]);
}

#[test]
fn the_stores_and_topics_of_joins_and_groups_keep_their_names() {
    let mut service = Service::with(&[TRIPS, BIKES]);
    let mut query = service.query(
        "CREATE TABLE t AS SELECT rider, SUM(charge) FROM trips JOIN bikes ON town = id \
         WINDOW TUMBLING (SIZE 1 HOUR) GROUP BY rider EMIT FINAL",
    );
    let topics = |query: &Query| {
        let plan = query.topology("app", &service.runtime).unwrap().plan().unwrap();
        BTreeSet::from_iter(plan.topics.iter().map(|topic| topic.name.clone()))
    };
    let new = topics(&query);
    // A query of release 0.1.2 lacks the planner's settings.
    query.settings = Default::default();
    let old = topics(&query);
    assert_eq!(Vec::from_iter(new.symmetric_difference(&old)), ["app-join-1-right-repartition"]);
    let expected = [
        "T",
        "app-groups-changelog",
        "app-groups-repartition",
        "app-join-1-left-repartition",
        "app-join-1-right-changelog",
        "app-open-windows-store-changelog",
        "bikes",
        "trips",
    ];
    assert_eq!(Vec::from_iter(old), expected);
}

#[test]
fn a_damaged_record_breaks_only_its_object() {
    let mut service = Service::with(&[TRIPS, BIKES, SQL]);
    service.catalog.apply("source/TRIPS", Some(b"{"));
    service.catalog.apply("query/NEXT", Some(br#"{"version":2,"object":7}"#));
    service
        .catalog
        .apply("source/OTHER", Some(format!(r#"{{"version":1,"object":{SOURCE}}}"#).as_bytes()));
    assert_eq!(service.catalog.damaged().count(), 3);
    service.refuses(&[
        ("CREATE STREAM s AS SELECT * FROM trips", "record of TRIPS cannot be read"),
        (TRIPS, "cannot be read"),
        ("PAUSE next", "version 2"),
    ]);
    for statement in
        ["INSERT INTO bikes VALUES ('a', 1)", "DROP STREAM trips", TRIPS, "TERMINATE next"]
    {
        service.run(statement);
    }
    assert_eq!(Vec::from_iter(service.catalog.damaged().map(|(key, _)| key)), ["source/OTHER"]);
}
