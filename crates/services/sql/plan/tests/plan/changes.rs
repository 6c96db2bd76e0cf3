//! Changes of schemas under running queries, and `RESET QUERY`.

use crate::service::*;
use headwater_sql_syntax::Name;

fn trips(columns: &str) -> String {
    TRIPS.replace("STREAM", "OR REPLACE STREAM").replace("km INT, town STRING", columns)
}

#[test]
fn an_aggregation_depends_only_on_the_columns_that_it_stores() {
    let sums =
        "CREATE OR REPLACE TABLE sums AS SELECT town, SUM(km), MAX(fare) FROM trips GROUP BY town";
    let mut service = Service::with(&[&trips("km INT, fare INT, town STRING"), sums]);
    service.run("ALTER STREAM trips ADD COLUMN tip INT");
    service.run(&sums.replace("GROUP", "WHERE tip > 0 GROUP"));
    service.run(&trips("bike STRING, town STRING, km INT, fare INT, tip BIGINT"));
    assert_eq!(service.query(sums).id, "CTAS_SUMS_1");
    for stored in ["fare INT, km INT", "km BIGINT, fare INT"] {
        service.run(&trips(&format!("bike STRING, town STRING, {stored}, tip BIGINT")));
        service.refuses(&[(sums, "RESET QUERY")]);
    }
    service.run("TERMINATE CTAS_SUMS_1");
    let id = service.query(sums).id;
    assert_eq!(service.run(&format!("RESET QUERY {id}")).start, [id]);
}

#[test]
fn a_join_and_a_table_keep_the_layout_of_their_stored_rows() {
    let join =
        "CREATE OR REPLACE STREAM j AS SELECT rider, charge FROM trips JOIN bikes ON rider = id";
    let table = "CREATE OR REPLACE TABLE t AS SELECT * FROM bikes";
    let mut service = Service::with(&[TRIPS, BIKES, table]);
    let before = service.query(join);
    service.run(&BIKES.replace("TABLE", "OR REPLACE TABLE").replace("charge", "age INT, charge"));
    assert_eq!(service.query(&format!("{join} WHERE charge > 0")).sources, before.sources);
    service.refuses(&[(&format!("{join} WHERE age > 0"), "joins store"), (table, "RESET QUERY")]);
    service.run(&table.replace('*', "id, charge, age"));
}

#[test]
fn a_join_is_not_replaced_if_it_would_skip_the_new_records() {
    let join =
        "CREATE OR REPLACE STREAM j AS SELECT rider, charge FROM trips JOIN bikes ON rider = id";
    for (format, new) in
        [("json", "km BIGINT, town STRING"), ("delimited", "km INT, town STRING, tip INT")]
    {
        let [old, new] = ["km INT, town STRING", new].map(|it| trips(it).replace("json", format));
        let mut service = Service::with(&[&old, BIKES, join]);
        service.run(&new);
        service.refuses(&[(join, "the columns of its sources")]);
    }
}

#[test]
fn only_formats_with_named_fields_may_move_and_widen_columns() {
    let (old, new) = ("km INT, town STRING", "bike STRING, km BIGINT, town STRING");
    let copy = "CREATE OR REPLACE STREAM copied AS SELECT * FROM trips";
    for format in ["json", "avro", "delimited", "protobuf_nosr"] {
        let [old, new] = [old, new].map(|columns| trips(columns).replace("json", format));
        let mut service = Service::with(&[&old, copy]);
        if ["json", "avro"].contains(&format) {
            service.run(&new);
            service.run(copy);
            assert!(service.columns("COPIED").contains("BIKE STRING, KM BIGINT"));
            service.refuses(&[(&old, "its columns")]);
        } else {
            service.refuses(&[(&new, "its columns")]);
        }
    }
    let mut service = Service::with(&[&trips("legs ARRAY<STRUCT<km DECIMAL(4, 1)>>")]);
    service.refuses(&[
        (&trips("legs ARRAY<STRUCT<km DECIMAL(4, 2)>>"), "its columns"),
        (&trips("legs ARRAY<STRUCT<n INT>>"), "its columns"),
    ]);
    service.run(&trips("legs ARRAY<STRUCT<n INT, km DECIMAL(5, 2)>>"));
}

#[test]
fn a_stream_follows_the_schema_in_the_registry() {
    let on_topic = "WITH (kafka_topic='avro', value_format='avro')";
    let inferred = format!("CREATE OR REPLACE STREAM s {on_topic}");
    let writer = |name, items| {
        format!("CREATE STREAM {name} {on_topic} AS SELECT rider, {items} FROM trips")
    };
    let (old, new) = (writer("a", "km, town"), writer("b", "1 AS n, CAST(km AS BIGINT) AS km"));
    let service = Service::with(&[TRIPS, &old, &inferred, &new, &inferred]);
    assert_eq!(service.columns("S"), "N INTEGER, KM BIGINT");
}

#[test]
fn a_reset_repartitions_for_good_once_a_source_has_grown() {
    let counts = "CREATE OR REPLACE TABLE n AS SELECT rider, COUNT(*) FROM trips GROUP BY rider";
    let (mut service, reset) = (Service::with(&[TRIPS, counts]), "RESET QUERY CTAS_N_1");
    for (partitions, statement, repartitions) in [
        (3, reset, false),
        (6, counts, false),
        (6, reset, true),
        (6, counts, true),
        (6, reset, true),
    ] {
        service.topics.get_mut("trips").unwrap().partitions = partitions;
        let decision = service.run(statement);
        assert_eq!([decision.reads, decision.writes], [["trips"], ["N"]]);
        let query = service.catalog.query(&Name::new("CTAS_N_1")).unwrap();
        assert_eq!(query.table_store(&service.runtime).unwrap().is_routed, repartitions);
    }
    service.run(&counts.replace("TABLE n", "TABLE m WITH (kafka_topic='N')"));
    service.refuses(&[(reset, "would delete the rows"), ("RESET QUERY x", "no persistent query")]);
}

fn adds_repartitions(query: &headwater_sql_plan::Query) -> bool {
    query.settings.flag("ksql.query.repartition.sources") == Ok(Some(true))
        || query.settings.get("ksql.query.repartition.results.partitions").is_some()
}

#[test]
fn a_reset_applies_the_setting_that_a_replacement_ignores() {
    let counts = "CREATE OR REPLACE TABLE n AS SELECT rider, COUNT(*) FROM trips GROUP BY rider";
    let mut service = Service::with(&[TRIPS, counts]);
    service.settings.set("ksql.query.repartition.sources", "true");
    assert!(service.run(counts).message.ends_with("takes effect with RESET QUERY CTAS_N_1."));
    assert!(!adds_repartitions(&service.query(counts)));
    let query = service.query("RESET QUERY CTAS_N_1");
    assert!(query.table_store(&service.runtime).unwrap().is_routed);
    service.settings.set("ksql.query.repartition.sources", "false");
    assert!(!service.run(counts).message.contains("RESET"));
    assert!(adds_repartitions(&service.query("RESET QUERY CTAS_N_1")));
    let other = counts.replace("COUNT(*)", "COUNT(km)");
    service.refuses(&[(&other, "SET 'ksql.query.repartition.sources'='true'")]);
}

#[test]
fn a_query_does_not_widen_a_column_that_a_running_query_reads() {
    let copy = "CREATE OR REPLACE STREAM a AS SELECT rider, km FROM trips";
    let wider = copy.replace("km", "km * 1.5e0 AS km");
    let sums = "CREATE TABLE t AS SELECT rider, SUM(km) FROM a GROUP BY rider";
    let mut service = Service::with(&[TRIPS, copy, sums, &copy.replace("km", "km, town")]);
    let wider = wider.replace(" FROM", ", town FROM");
    service.refuses(&[(&wider, "CTAS_T_2 reads KM as INTEGER")]);
    service.run("PAUSE CTAS_T_2");
    service.run(&wider);
    service.refuses(&[("RESUME CTAS_T_2", "too narrow")]);
}

#[test]
fn the_fields_that_the_server_numbers_stay_in_place() {
    let [old, new] = ["a STRING, b STRING", "b STRING, a STRING"]
        .map(|columns| trips(columns).replace("json", "protobuf"));
    Service::with(&[&old]).refuses(&[(&new, "its columns, before any new ones")]);
}

#[test]
fn results_are_repartitioned_if_several_tasks_would_write_to_a_partition() {
    let keyless =
        "CREATE STREAM bare (km INT) WITH (kafka_topic='bare', value_format='json', partitions=3)";
    let join = "SELECT * FROM trips JOIN";
    for (rest, partitions) in [
        ("AS SELECT * FROM trips WHERE km > 1", Some(3)),
        ("AS SELECT * FROM trips PARTITION BY rider", Some(3)),
        ("AS SELECT * FROM bare", None),
        (&format!("AS {join} bikes ON town = id"), None),
        ("AS SELECT * FROM trips PARTITION BY town", Some(3)),
        ("AS SELECT km FROM trips PARTITION BY NULL", Some(3)),
        ("WITH (partitions=5) AS SELECT * FROM trips", Some(5)),
        ("WITH (key_format='json') AS SELECT * FROM trips", Some(3)),
        (&format!("AS {join} bare WITHIN 1 HOUR ON trips.km = bare.km"), Some(3)),
        ("AS SELECT rider, COUNT(*) FROM trips GROUP BY rider", None),
        ("AS SELECT town, COUNT(*) FROM trips GROUP BY town", Some(3)),
        ("AS SELECT town, COUNT(*) FROM trips WINDOW TUMBLING (SIZE 1 HOUR) GROUP BY town", None),
    ] {
        let mut service = Service::with(&[TRIPS, BIKES, keyless]);
        let kind = if rest.contains("GROUP") { "TABLE" } else { "STREAM" };
        let query = service.query(&format!("CREATE {kind} s {rest}"));
        let plan = query.topology("q", &service.runtime).unwrap().plan().unwrap();
        let topic = plan.topics.iter().find(|it| it.name == "q-results-repartition");
        assert_eq!(topic.map(|it| it.partitions.unwrap()), partitions, "{rest}");
    }
}

#[test]
fn only_a_reset_changes_whether_results_are_repartitioned() {
    let moved = "CREATE OR REPLACE STREAM s AS SELECT * FROM trips PARTITION BY town";
    let (mut service, setting) = (Service::with(&[TRIPS]), "ksql.query.repartition.results");
    service.settings.set(setting, "false");
    assert!(!adds_repartitions(&service.query(moved)));
    service.settings.unset(setting);
    for (statement, is_ordered) in [(moved, false), ("RESET QUERY CSAS_S_1", false)] {
        assert_eq!(adds_repartitions(&service.query(statement)), is_ordered);
    }
    service.settings.set(setting, "true");
    for (statement, is_ordered) in [(moved, false), ("RESET QUERY CSAS_S_1", true), (moved, true)] {
        assert_eq!(adds_repartitions(&service.query(statement)), is_ordered);
    }
}
