//! The keys, topics and stored plans of views, and the statements that they refuse.

use super::cluster::Cluster;
use super::service;
use headwater_sql_plan::Catalog;
use headwater_sql_syntax::Name;
use serde_json::json;

const JOIN: &str = "SELECT v.id, s.city FROM visits v, shops s WHERE v.shop = s.id";

#[test]
fn the_first_columns_are_the_key_if_they_are_unique_and_never_null() {
    for (select, columns) in [
        (JOIN, "ID INTEGER KEY, CITY INTEGER"),
        ("SELECT city, id FROM shops", "ROWKEY STRING KEY, CITY INTEGER, ID INTEGER"),
        (
            "SELECT city, SUM(id) FROM shops GROUP BY 1",
            "ROWKEY STRING KEY, CITY INTEGER, SUM BIGINT",
        ),
        (
            "SELECT city, AVG(id) FROM shops WHERE city > 0 GROUP BY 1",
            "CITY INTEGER KEY, AVG DECIMAL(58, 20)",
        ),
        (
            "SELECT s.id, spent FROM shops s JOIN visits ON shop = s.id",
            "ROWKEY STRING KEY, ID INTEGER, SPENT INTEGER",
        ),
        (
            "SELECT s.id, city FROM visits LEFT JOIN shops s USING (id)",
            "ROWKEY STRING KEY, ID INTEGER, CITY INTEGER",
        ),
        (
            "SELECT NULL AS n FROM shops UNION SELECT 1.5 FROM visits",
            "ROWKEY STRING KEY, N DECIMAL(2, 1)",
        ),
    ] {
        let mut service = service([1, 1]);
        service.run(&format!("CREATE MATERIALIZED VIEW v AS {select}"));
        assert_eq!(service.columns("V"), columns, "{select}");
    }
}

#[test]
fn a_table_is_a_view_only_if_the_older_planner_rejects_it() {
    let mut service = service([1, 1]);
    let mut is_view = |text: &str| service.query(text).view.is_some();
    assert!(!is_view("CREATE TABLE a AS SELECT city, SUM(id) AS n FROM shops GROUP BY city"));
    assert!(is_view("CREATE TABLE b AS SELECT city FROM shops"));
    assert!(is_view("CREATE TABLE c AS SELECT DISTINCT * FROM b"));
    service.refuses(&[
        ("DROP MATERIALIZED VIEW a", "not created as a view"),
        ("INSERT INTO b VALUES ('x', 1)", "only its query writes"),
    ]);
    assert_eq!(service.columns("A"), "CITY INTEGER KEY, N INTEGER");
    assert_eq!(service.columns("C"), "ROWKEY STRING KEY, CITY INTEGER");
}

#[test]
fn a_join_has_two_topics_and_one_partition_needs_no_repartition() {
    let topics = |partitions, select| {
        Cluster::start(&mut service(partitions), select, 0).internal_topics().join(" ")
    };
    assert_eq!(
        topics([1, 1], JOIN),
        "join-4-changelog result-changelog scan-0-changelog scan-2-changelog"
    );
    assert_eq!(
        topics([1, 3], JOIN),
        "join-4-changelog join-4-repartition result-changelog result-repartition scan-0-changelog \
         scan-0-repartition scan-2-changelog"
    );
    // A query has placed the keys of this source, so a filter cannot depend on a repartition.
    let mut service = service([3, 3]);
    service.run("CREATE MATERIALIZED VIEW own AS SELECT * FROM shops");
    let filter = Cluster::start(&mut service, "SELECT * FROM own WHERE city > 1", 0);
    assert_eq!(filter.internal_topics(), ["result-changelog", "scan-0-changelog"]);
}

#[test]
fn conditions_move_down_and_connected_tables_join_first() {
    let select = "SELECT a.id, b.id AS other FROM shops a, shops b, visits v \
        WHERE (v.shop = a.id AND v.spent = b.id AND b.city = 1) OR (v.shop = a.id AND v.spent = b.id AND a.city = 2)";
    let plan =
        service([1, 1]).query(&format!("CREATE TABLE v AS {select}")).view.unwrap().to_string();
    let joins =
        Vec::from_iter(plan.lines().filter_map(|line| {
            line.split(" ON ").next()?.split(" ->").next()?.split_once("JOIN ")
        }));
    assert_eq!(
        Vec::from_iter(joins.iter().map(|it| it.1)),
        ["1, 4 BY SHOPS.ID = VISITS.SHOP", "5, 2 BY VISITS.SPENT = B.ID"]
    );
}

/// A later planner may choose another plan. A stored view runs its own, and finds its state.
#[test]
fn the_stored_plan_and_the_bytes_of_its_state_stay() {
    let mut service = service([1, 1]);
    let select = "SELECT s.city, MAX(spent) AS most FROM visits v, shops s WHERE v.shop = s.id GROUP BY 1 ORDER BY 2 LIMIT 1";
    let mut cluster = Cluster::start(&mut service, select, 0);
    cluster.write("shops", 1, Some(json!({"city": 7})));
    cluster.write("visits", 2, Some(json!({"shop": 1, "spent": 9})));
    assert_eq!(cluster.rows(), [[7, 9]]);
    let mut found = serde_json::to_string(&cluster.query.view).unwrap();
    for store in cluster.plan.clone().stores.iter().map(|it| &it.name) {
        for (key, value) in cluster.stored(store) {
            found += &format!("\n{store} {} {}", key.escape_ascii(), value.escape_ascii());
        }
    }
    assert_eq!(found, include_str!("stored.txt").trim_end());

    let mut record = serde_json::to_value(&cluster.query).unwrap();
    record["sql"] = "no longer read".into();
    let (id, mut catalog) = (Name::new(&cluster.query.id), Catalog::default());
    let mut topology = |record: &serde_json::Value| {
        catalog.apply(
            &format!("query/{id}"),
            Some(json!({"version": 1, "object": record}).to_string().as_bytes()),
        );
        catalog.query(&id).unwrap().topology("q", &service.runtime).map(|it| it.describe())
    };
    assert_eq!(topology(&record).unwrap(), cluster.plan.description);
    record["view"]["version"] = 2.into();
    assert!(topology(&record).unwrap_err().message.contains("version 2"));
}

#[test]
fn a_view_reads_everything_exactly_once_whatever_the_session_says() {
    let mut service = service([1, 1]);
    service.settings.set("processing.guarantee", "at_least_once");
    service.settings.set("auto.offset.reset", "latest");
    let settings = service.query(&format!("CREATE TABLE v AS {JOIN}")).settings;
    assert_eq!(settings.get("processing.guarantee"), Some("exactly_once_v2"));
    assert_eq!(settings.get("auto.offset.reset"), Some("earliest"));
}

#[test]
fn a_running_view_keeps_its_plan_and_a_drop_spares_other_tables() {
    let mut service = service([1, 1]);
    let id = service.query(&format!("CREATE MATERIALIZED VIEW v AS {JOIN}")).id;
    let other = format!("CREATE OR REPLACE MATERIALIZED VIEW v AS {JOIN} AND spent > 1");
    assert_eq!(service.query(&format!("CREATE OR REPLACE MATERIALIZED VIEW v AS {JOIN}")).id, id);
    service.refuses(&[
        (&other, "must keep its plan"),
        ("DROP MATERIALIZED VIEW shops", "not created as a view"),
    ]);
    assert_eq!(service.run("DROP MATERIALIZED VIEW v").delete_topics, ["V"]);
}

#[test]
fn the_answer_points_out_a_join_without_a_condition() {
    for (select, is_noted) in [
        ("SELECT city, spent FROM shops, visits", true),
        ("SELECT city, most FROM shops, (SELECT MAX(spent) AS most FROM visits) m", false),
        (JOIN, false),
    ] {
        let message =
            service([1, 1]).run(&format!("CREATE MATERIALIZED VIEW v AS {select}")).message;
        assert_eq!(message.contains("has no condition"), is_noted, "{message}");
    }
}

#[test]
fn a_refusal_names_the_construct_or_the_limit() {
    let chain = (0..300).map(|it| format!("t{} AS (SELECT id + 1 AS id FROM t{it})", it + 1));
    let chain = format!(
        "WITH t0 AS (SELECT id FROM shops), {} SELECT * FROM t300",
        Vec::from_iter(chain).join(", ")
    );
    let doubled = (0..7)
        .map(|it| format!("t{} AS (SELECT * FROM t{it} UNION ALL SELECT * FROM t{it})", it + 1));
    let doubled = format!(
        "WITH t0 AS (SELECT id FROM shops), {} SELECT * FROM t7",
        Vec::from_iter(doubled).join(", ")
    );
    let cases = [
        (
            "SELECT id, (SELECT spent FROM visits WHERE shop = s.id) FROM shops s",
            "may give several rows",
        ),
        (
            "SELECT id, (SELECT MAX(spent) FROM visits WHERE shop < s.id) FROM shops s",
            "only with =",
        ),
        (
            "SELECT id, (SELECT spent FROM visits WHERE shop = s.id LIMIT 1) FROM shops s",
            "with LIMIT",
        ),
        ("SELECT id, (SELECT MAX(spent + city) FROM visits) FROM shops", "only in its own WHERE"),
        (
            "SELECT id FROM shops s WHERE EXISTS (SELECT 1 FROM visits v WHERE EXISTS (SELECT 1 FROM visits WHERE shop = s.id))",
            "directly around it",
        ),
        ("SELECT id FROM shops WHERE id = (SELECT id FROM visits)", "may give several rows"),
        ("SELECT ARRAY[id] || ARRAY[city] FROM shops", "|| of ARRAY<INTEGER> is not supported"),
        ("SELECT id FROM shops ORDER BY cty", "Did you mean CITY"),
        (&format!("SELECT id FROM shops GROUP BY 1{}", ", 1".repeat(1_000)), "at most 1000 expr"),
        ("SELECT id FROM shops WHERE id IN (SELECT * FROM visits)", "one column, not 3"),
        ("SELECT city, COUNT(*) FROM shops GROUP BY ROLLUP(city)", "ROLLUP is not supported"),
        ("SELECT id, CURRENT_DATE FROM shops", "CURRENT_DATE is not supported"),
        ("SELECT id, RANDOM() FROM shops", "RANDOM is not supported"),
        ("SELECT EXPLODE(ARRAY[id]) FROM shops", "table function EXPLODE"),
        ("SELECT TOPK(id, 2) FROM shops", "cannot take back a row"),
        ("SELECT id FROM shops, visits", "write SHOPS.ID or VISITS.ID"),
        ("SELECT * FROM shops, visits", "two columns have the name ID"),
        ("SELECT v.spent FROM visits v GROUP BY shop", "V.SPENT can differ"),
        ("SELECT id FROM shops UNION SELECT id, shop FROM visits", "not 1 and 2"),
        ("SELECT DISTINCT city FROM shops ORDER BY id LIMIT 1", "only use selected columns"),
        ("SELECT id FROM shops ORDER BY 2 LIMIT 1", "no column number 2"),
        ("SELECT id FROM shops OFFSET 1", "OFFSET without LIMIT"),
        ("SELECT id FROM shops LIMIT 10000 OFFSET 1", "at most 10000 "),
        (&chain, "at most 500 operators"),
        (&doubled, "at most 64 queries"),
    ];
    let service = service([1, 1]);
    for (select, words) in cases {
        service.refuses(&[(&format!("CREATE MATERIALIZED VIEW v AS {select}"), words)]);
    }
}
