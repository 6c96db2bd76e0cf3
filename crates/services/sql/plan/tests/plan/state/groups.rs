//! The results and the refusals of aggregations.

use super::{Planned, check, check_refusals, internal_names, plan_all, run_all};
use headwater_formats::Value;

const SALES: &str = "CREATE STREAM sales (shop STRING KEY, city STRING, n INT) WITH (%l)";
const SHOPS: &str = "CREATE TABLE shops (shop STRING PRIMARY KEY, city STRING, n INT) WITH (%r)";

fn table(select: &str) -> String {
    format!("{SALES}; {SHOPS}; CREATE TABLE out AS SELECT {select}")
}

/// The texts for the status that the query has logged since the last call.
fn warnings(planned: &Planned) -> Vec<String> {
    let mut problems = planned.service.problems.lock().unwrap();
    problems.drain(..).map(|problem| problem.warning.unwrap()).collect()
}

/// Plays the script, with and without a cache and restarts. Each warning must hold the words.
#[track_caller]
fn check_warned(sql: &str, script: &str, words: &str) {
    let mut planned = plan_all(sql);
    for is_cached in [false, true] {
        planned.runtime.cached = is_cached;
        let mut driver = planned.driver();
        for line in script.lines() {
            planned.play(&mut driver, line);
            if is_cached {
                driver.restart().unwrap();
            }
        }
        let warnings = warnings(&planned);
        assert!(
            !warnings.is_empty() && warnings.iter().all(|it| it.contains(words)),
            "{warnings:?}"
        );
    }
}

fn sums(window: &str, end: &str) -> String {
    table(&format!("shop, SUM(n) FROM sales WINDOW {window} GROUP BY shop {end}"))
}

#[test]
fn rows_without_a_whole_key_or_a_value_have_no_group() {
    let sql =
        table("UCASE(city), shop, COUNT(*), SUM(n) * 2 FROM sales GROUP BY shop, UCASE(city)");
    let script = "l a=ulm,1 @5 -> a,ULM=1,2 @5
                  l a=Ulm,2 @3 -> a,ULM=2,6 @5
                  l a=,4 @6
                  l ~=ulm,4 @6
                  l a=~ @6
                  l b=ulm, @7 -> b,ULM=1, @7";
    check_warned(&sql, script, "COALESCE(");
}

#[test]
fn the_first_row_without_a_group_is_logged_and_all_are_counted() {
    let planned = plan_all(&table("city, COUNT(*) FROM shops GROUP BY city"));
    let mut driver = planned.driver();
    planned.play(&mut driver, "r a=,1 @1\nr b=,1 @2");
    assert_eq!((warnings(&planned).len(), driver.dropped()), (1, 2));
}

#[test]
fn a_push_query_has_a_group_for_null() {
    let service = run_all(SHOPS).0;
    let (mut driver, rows) =
        service.push("SELECT city, MAX(n) FROM shops GROUP BY city EMIT CHANGES");
    driver.send("r", "a", ",4", 1).unwrap();
    driver.send("r", "a", (), 2).unwrap();
    let rows =
        Vec::from_iter(rows.lock().unwrap().iter().map(|it| (it.values.clone(), it.tombstone)));
    assert_eq!(rows, [(vec![Value::Null, 4.into()], false), (vec![Value::Null; 2], true)]);
}

#[test]
fn a_record_without_a_key_has_no_group_if_the_rows_stay_in_their_partitions() {
    let planned = plan_all(
        "CREATE STREAM s (a INT KEY, b INT KEY, n INT) WITH (kafka_topic='l', format='json', partitions=2);
         CREATE TABLE out AS SELECT a, b, COUNT(*) AS n FROM s GROUP BY a, b",
    );
    let script = r#"l {"A":1}={} @1 -> {"A":1,"B":null}={"N":1} @1
                    l ~={} @2"#;
    planned.play(&mut planned.driver(), script);
    assert_eq!(warnings(&planned).len(), 1);
}

#[test]
fn having_deletes_only_the_rows_that_it_has_admitted() {
    let script = "l a=ulm,1 @1
                  l b=ulm,9 @2 -> ulm=2 @2
                  l c=ulm,-5 @3 -> ulm=~ @3
                  l d=ulm,-5 @4";
    check(&table("city, COUNT(*) FROM sales GROUP BY city HAVING SUM(n) > 9"), script);
}

#[test]
fn a_changed_row_of_a_table_leaves_its_old_group() {
    let script = "r a=ulm,1 @1 -> ulm=1,1 @1
                  r b=ulm,2 @2 -> ulm=2,3 @2
                  r b=ulm,5 @3 -> ulm=2,6 @3
                  r a=hof,1 @4 -> ulm=1,5 @4 | hof=1,1 @4
                  r a=hof,99 @5 -> hof=~ @5
                  r b=,5 @6 -> ulm=~ @6
                  r b=~ @7";
    let sql = table("city, COUNT(*), SUM(n) FROM shops WHERE n < 10 GROUP BY city");
    check_warned(&sql, script, "COALESCE(SHOPS.CITY, ");
}

#[test]
fn a_query_without_the_standard_setting_keeps_empty_groups_and_its_state() {
    let mut planned = plan_all(&table("city, COUNT(*), SUM(n), AVG(n) FROM shops GROUP BY city"));
    planned.query.settings.unset("ksql.query.standard.aggregates");
    let mut driver = planned.driver();
    planned.play(&mut driver, "r a=ulm,3 @1 -> ulm=1,3,3.0 @1");
    let state = &driver.scan("groups").unwrap()[0].1.value;
    assert_eq!(*state, [1, 4, 2, 3, 6, 14, 4, 8, 2, 3, 0, 4, 2]);
    planned.play(&mut driver, "r a=~ @2 -> ulm=0,0,0.0 @2");
}

#[test]
fn a_sum_of_doubles_is_exact_in_a_new_query_and_warns_in_a_stored_one() {
    let sql = "CREATE TABLE meters (id STRING PRIMARY KEY, site STRING, x DOUBLE) WITH (%r); \
               CREATE TABLE out AS SELECT site, SUM(x) FROM meters GROUP BY site";
    let script = "r a=ulm,30 @1 -> ulm=30.0 @1
                  r b=ulm,3.4e38 @2 -> ulm=3.4E38 @2
                  r b=~ @3 -> ulm=30.0 @3";
    check(sql, script);
    let mut planned = plan_all(sql);
    planned.query.settings.unset("ksql.query.exact.sums");
    planned.play(&mut planned.driver(), &script.replace("30.0 @3", "0.0 @3"));
    assert!(warnings(&planned).concat().contains("RESET QUERY"));
    let of_stream = plan_all(&table("city, SUM(CAST(n AS DOUBLE)) FROM sales GROUP BY city"));
    assert_eq!(of_stream.query.settings.get("ksql.query.exact.sums"), None);
}

#[test]
fn an_alias_stands_for_its_expression_unless_a_column_has_its_name() {
    let by_alias = table("UCASE(city) AS town, COUNT(*) FROM sales GROUP BY town");
    check(&by_alias, "l a=ulm,1 @1 -> ULM=1 @1\nl b=Ulm,1 @2 -> ULM=2 @2");
    let by_column = table("city AS n, n AS m, COUNT(*) FROM sales GROUP BY n, city");
    check(&by_column, "l a=ulm,7 @1 -> 7,ulm=1 @1");
    let changed = "CREATE OR REPLACE TABLE out AS SELECT LCASE(city) AS town, COUNT(*) FROM sales GROUP BY town";
    check_refusals(&by_alias, &[(changed.to_owned(), "must keep its GROUP BY")]);
}

#[test]
fn a_table_without_group_by_has_one_row_from_the_start() {
    let planned =
        plan_all(&table("1 AS rowkey, COUNT(*), MAX(n) FROM shops HAVING COUNT(shop) < 2"));
    assert_eq!(
        planned.service.columns("OUT"),
        "ROWKEY_ INTEGER KEY, ROWKEY INTEGER, KSQL_COL_0 BIGINT, KSQL_COL_1 INTEGER"
    );
    let script = "r a=~ @1 -> 1=1,0, @0
                  r a=ulm,4 @2 -> 1=1,1,4 @2
                  r b=ulm,5 @3 -> 1=~ @3
                  r a=~ @4 -> 1=1,1,5 @4
                  r b=~ @5 -> 1=1,0, @5";
    planned.play(&mut planned.driver(), script);
}

#[test]
fn one_task_writes_the_initial_row_and_a_restart_does_not_repeat_it() {
    for (source, topic) in [("sales", "l"), ("shops", "r")] {
        let mut planned = plan_all(&table(&format!("COUNT(*) FROM {source}")));
        planned.runtime.cached = true;
        let plan = planned.query.topology("q", &planned.runtime).unwrap().plan().unwrap();
        let groups = plan.topics.iter().position(|it| it.name == "q-groups-repartition").unwrap();
        assert_eq!(plan.topics[groups].partitions, Some(1));
        assert!(plan.subtopologies.iter().any(|it| it.sources == [groups]));

        let mut driver = planned.driver();
        driver.restart().unwrap();
        planned.play(&mut driver, &format!("{topic} a=ulm,1 @1 -> 1=0 @0 | 1=1 @1"));
        driver.restart().unwrap();
        planned.play(&mut driver, &format!("{topic} b=ulm,1 @2 -> 1=2 @2"));
    }
}

#[test]
fn a_full_collection_warns_once() {
    let (mut service, _) = run_all(SALES);
    service.settings.set("ksql.functions.collect_list.limit", "1");
    let mut driver = service.start(
        "CREATE TABLE out AS SELECT shop, ARRAY_MAX(COLLECT_LIST(n)) FROM sales GROUP BY shop",
    );
    for (time, warnings_count) in [(1, 0), (2, 1), (3, 1)] {
        driver.send("l", "a", "ulm,1", time).unwrap();
        let problems = service.problems.lock().unwrap();
        assert_eq!(problems.len(), warnings_count);
        assert!(
            problems.iter().all(|it| it.warning.as_ref().unwrap().contains("collect_list.limit"))
        );
    }
}

#[test]
fn a_sum_of_integers_is_null_while_it_does_not_fit_unless_it_may_wrap() {
    let sql = table("city, COUNT(*), SUM(n) FROM shops GROUP BY city");
    let script = |large: &str| {
        format!(
            "r a=ulm,2000000000 @1 -> ulm=1,2000000000 @1
             r b=ulm,1000000000 @2 -> ulm=2,{large} @2
             r a=~ @3 -> ulm=1,1000000000 @3"
        )
    };
    check_warned(&sql, &script(""), "SUM(CAST(x AS BIGINT))");
    let mut planned = plan_all(&sql);
    planned.query.settings.set("ksql.query.overflow.wraps", "true");
    planned.play(&mut planned.driver(), &script("-1294967296"));
    assert_eq!(planned.service.problem_kinds(), []);
}

#[test]
fn a_row_that_has_wrapped_around_does_not_cancel_a_later_overflow() {
    let mut planned = plan_all(&table("city, COUNT(*), SUM(n * n) FROM shops GROUP BY city"));
    let checked = planned.query.topology("q", &planned.runtime).unwrap();
    planned.query.settings.set("ksql.query.overflow.wraps", "true");
    let mut driver = planned.driver();
    planned
        .play(&mut driver, "r a=ulm,65537 @1 -> ulm=1,131073 @1\nr b=ulm,2 @2 -> ulm=2,131077 @2");
    driver.upgrade(&checked).unwrap();
    let script = "r c=ulm,65537 @3 -> ulm=3, @3
                  r c=~ @4 -> ulm=2,131077 @4
                  r c=ulm,65537 @5 -> ulm=3, @5
                  r b=~ @6 -> ulm=2, @6
                  r a=~ @7 -> ulm=1, @7
                  r c=ulm,3 @8 -> ulm=1, @8";
    planned.play(&mut driver, script);
    assert!(warnings(&planned).last().unwrap().contains("RESET QUERY"));
}

#[test]
fn a_row_leaves_the_group_that_it_entered_even_if_the_key_is_random() {
    let planned = plan_all(&table("UUID(), COUNT(*) FROM shops GROUP BY UUID()"));
    let mut driver = planned.driver();
    driver.send("r", "a", "ulm,1", 1).unwrap();
    driver.send("r", "a", (), 2).unwrap();
    let results = driver.read::<String, Option<String>>("OUT").unwrap();
    assert_eq!(Vec::from_iter(results.iter().map(|it| it.value.as_deref())), [Some("1"), None]);
    assert_eq!(results[0].key, results[1].key);
}

#[test]
fn a_window_takes_rows_until_its_grace_ends() {
    let script = "l a=x,1 @9 -> a[0]=1 @9
                  l b=x,1 @14 -> b[10]=1 @14
                  l a=x,2 @0 -> a[0]=3 @9
                  l b=x,1 @15 -> b[10]=2 @15
                  l a=x,4 @1";
    check(&sums("TUMBLING (SIZE 10 MILLISECONDS, GRACE PERIOD 5 MILLISECONDS)", ""), script);
}

#[test]
fn without_grace_a_window_is_open_for_a_day_or_for_its_retention() {
    for (retention, open_ms) in [("", 86_400_000), (", RETENTION 1 SECOND", 1_000)] {
        let (last, start) = (open_ms - 1, open_ms - 10);
        let script = format!(
            "l b=x,1 @{last} -> b[{start}]=1 @{last}
             l a=x,1 @0 -> a[0]=1 @0
             l b=x,1 @{open_ms} -> b[{open_ms}]=1 @{open_ms}
             l a=x,1 @0"
        );
        check(&sums(&format!("TUMBLING (SIZE 10 MILLISECONDS{retention})"), ""), &script);
    }
}

#[test]
fn hopping_windows_overlap_and_show_their_bounds() {
    let sql = table(
        "shop, WINDOWSTART AS first, sales.WINDOWEND - 1, COUNT(*) FROM sales
         WINDOW HOPPING (SIZE 10 MILLISECONDS, ADVANCE BY 5 MILLISECONDS) GROUP BY shop",
    );
    let script = "l a=x,1 @4 -> a[0]=0,9,1 @4
                  l a=x,1 @5 -> a[0]=0,9,2 @5 | a[5]=5,14,1 @5";
    check(&sql, script);
}

#[test]
fn a_row_between_two_sessions_merges_them() {
    let script = "l a=x,1 @0 -> a[0,0]=1 @0
                  l a=x,2 @20 -> a[20,20]=2 @20
                  l a=x,4 @10 -> a[0,0]=~ @0 | a[20,20]=~ @20 | a[0,20]=7 @20";
    check(&sums("SESSION (10 MILLISECONDS)", ""), script);
}

#[test]
fn emit_final_gives_each_window_once_however_long_the_pause() {
    let script = "l a=x,1 @1
                  l a=x,2 @9
                  l b=x,1 @2
                  l b=x,1 @900000 -> a[0]=3 @9
                  l a=x,5 @3
                  l b=x,1 @900001
                  l c=x,0 @900010 -> b[900000]=2 @900001";
    check(&sums("TUMBLING (SIZE 10 MILLISECONDS)", "HAVING SUM(n) > 1 EMIT FINAL"), script);
}

#[test]
fn emit_final_gives_no_session_that_was_merged() {
    let script = "l a=x,1 @0
                  l a=x,2 @8
                  l b=x,1 @17
                  l b=x,1 @19 -> a[0,8]=3 @8";
    check(&sums("SESSION (10 MILLISECONDS)", "EMIT FINAL"), script);
}

#[test]
fn a_join_feeds_an_aggregation() {
    let sql = table(
        "h.city, SUM(s.n * h.n) FROM sales s JOIN shops h ON s.shop = h.shop GROUP BY h.city",
    );
    let script = "r a=ulm,10 @1
                  l a=x,1 @2 -> ulm=10 @2
                  l b=x,1 @3
                  l a=x,2 @4 -> ulm=30 @4";
    check(&sql, script);
}

#[test]
fn equal_decimals_form_one_group() {
    let sql = "CREATE STREAM prices (p DECIMAL(4, 2), n INT) WITH (%l);
               CREATE TABLE out AS SELECT CASE WHEN n = 0 THEN 1.5 ELSE p END AS price, COUNT(*)
               FROM prices GROUP BY CASE WHEN n = 0 THEN 1.5 ELSE p END";
    let script = "l ~=1.5,1 @1 -> 1.50=1 @1
                  l ~=1.50,1 @2 -> 1.50=2 @2
                  l ~=9,0 @3 -> 1.50=3 @3";
    check(sql, script);
}

#[test]
fn a_push_query_without_group_by_has_one_group() {
    let (mut driver, rows) = run_all(SALES).0.push("SELECT SUM(n) FROM sales EMIT CHANGES");
    driver.send("l", "a", "ulm,1", 1).unwrap();
    driver.send("l", (), "hof,2", 2).unwrap();
    let sums = Vec::from_iter(rows.lock().unwrap().iter().map(|row| row.values.clone()));
    assert_eq!(sums, [[Value::Int32(1)], [Value::Int32(3)]]);
}

#[test]
fn a_sum_that_was_too_large_is_right_again_when_the_row_leaves() {
    let planned = plan_all(
        "CREATE TABLE debts (id STRING PRIMARY KEY, d DECIMAL(2, 1)) WITH (%l);
         CREATE TABLE out AS SELECT 'all', COUNT(*), SUM(d) FROM debts GROUP BY 'all'",
    );
    let script = "l a=2.0 @1 -> all=1,2.0 @1
                  l b=9.0 @2 -> all=2, @2
                  l b=~ @3 -> all=1,2.0 @3";
    planned.play(&mut planned.driver(), script);
    assert!(matches!(&warnings(&planned)[..], [only] if only.contains("CAST(x AS DECIMAL")));
}

#[test]
fn a_pull_query_reads_the_results_from_the_states() {
    let window = "TUMBLING (SIZE 10 MILLISECONDS)";
    let sql = table(&format!(
        "city, AVG(n) FROM sales WINDOW {window} GROUP BY city HAVING COUNT(*) > 1"
    ));
    let planned = plan_all(&sql);
    let (mut driver, store) =
        (planned.driver(), planned.query.table_store(&planned.runtime).unwrap());
    planned.play(&mut driver, "l a=ulm,1 @1\nl b=ulm,2 @2 -> ulm[0]=1.5 @2\nl c=ulm,7 @11");
    driver.restart().unwrap();
    let key = store.key(&["ulm".into()]);
    let states = driver.windows::<Vec<u8>>(&store.name, &key).unwrap();
    // The version, and then each aggregate's state. Later releases must read these bytes.
    assert_eq!(states[0].2, [1, 14, 4, 8, 2, 3, 0, 4, 4, 4, 4]);
    let rows =
        states.iter().map(|(start, end, state)| store.row(&key, Some((*start, *end)), state, 2));
    let rows = Vec::from_iter(rows.map(|row| row.unwrap().map(|row| row[..2].to_vec())));
    assert_eq!(rows, [Some(vec!["ulm".into(), Value::Float64(1.5)]), None]);
    assert!(store.is_routed);
}

#[test]
fn stores_and_topics_keep_their_names() {
    for (select, names) in [
        ("shop, MAX(n) FROM sales GROUP BY shop", "groups-changelog source-repartition"),
        (
            "city, COUNT(DISTINCT n) FROM sales WINDOW SESSION (1 HOUR) GROUP BY city EMIT FINAL",
            "groups-changelog groups-repartition open-windows-store-changelog",
        ),
        (
            "city, COUNT(*) FROM shops GROUP BY city",
            "groups-changelog groups-repartition members-changelog results-repartition source-repartition",
        ),
        (
            "COUNT(DISTINCT n) FROM sales",
            "groups-changelog groups-repartition results-repartition values-changelog",
        ),
    ] {
        assert_eq!(internal_names(&table(select)).join(" "), names, "{select}");
    }
}

#[test]
fn the_bytes_of_states_and_values_stay() {
    let planned = plan_all(&table("city, SUM(n), MAX(n) FROM shops GROUP BY city"));
    let mut driver = planned.driver();
    planned.play(&mut driver, "r a=x,3 @1 -> x=3,3 @1");
    assert_eq!(driver.scan("groups").unwrap()[0].1.value, [1, 14, 4, 3, 6, 4, 2, 3, 6, 4, 2]);
    let (key, found) = &driver.scan("values").unwrap()[0];
    assert_eq!(key, b"\x01\0\0\0\x04\x01\x06\x02x\0\x01\xfd\x7f\xff\xff\xff\xff\xff\xff\xfc");
    assert_eq!(found.value, [1, 4, 2, 3, 6]);
}

#[test]
fn wrong_aggregations_are_refused() {
    let counts = |window| format!("shop, COUNT(*) FROM sales WINDOW {window} GROUP BY shop");
    let many = |each: fn(usize) -> String| Vec::from_iter((0..=1_000).map(each)).join(", ");
    let cases = [
        ("city, COUNT(*) FROM sales GROUP BY shop", "CITY can differ"),
        ("shop, COUNT(*) FROM sales GROUP BY shop HAVING n > 1", "N can differ"),
        ("n + 1, n, COUNT(*) FROM sales GROUP BY n + 1", "N can differ"),
        ("shop, COUNT(*) FROM sales", "SHOP can differ"),
        ("shop, COUNT(*) AS c FROM sales GROUP BY shop, c", "cannot use the aggregate"),
        ("COUNT(*) FILTER (WHERE SUM(n) > 0) FROM sales", "inside another"),
        ("MAX(n * RANDOM()) FROM shops", "RANDOM is not supported"),
        ("COUNT(*) FILTER (WHERE n < UNIX_DATE()) FROM shops", "UNIX_DATE is not supported"),
        ("shop, n FROM sales WINDOW SESSION (1 HOUR)", "need an aggregate"),
        ("shop, LEN(shop) FROM sales GROUP BY shop", "needs an aggregate"),
        ("shop, COUNTT(n) FROM sales GROUP BY shop", "Did you mean COUNT"),
        ("shop, SUM(MAX(n)) FROM sales GROUP BY shop", "inside another"),
        ("COUNT(*) FROM sales GROUP BY 1 + SUM(n)", "cannot use the aggregate"),
        ("shop, COUNT(*) FROM sales GROUP BY shop, sales.shop", "twice"),
        ("COUNT(*) FROM sales GROUP BY MAP(shop := n)", "MAP"),
        ("shop, TOPK(n, 2) FROM shops GROUP BY shop", "needs a stream"),
        ("shop, COUNT(*) FROM shops WINDOW SESSION (1 HOUR) GROUP BY shop", "needs a stream"),
        ("shop, COUNT(*) FROM sales GROUP BY shop EMIT FINAL", "needs a WINDOW"),
        ("shop, MAX(WINDOWEND) FROM sales WINDOW SESSION (1 HOUR) GROUP BY shop", "only in SELECT"),
        (
            &counts("SESSION (1 HOUR)").replace("BY shop", "BY shop HAVING WINDOWEND > 0"),
            "only in SELECT",
        ),
        (&counts("TUMBLING (SIZE 0 SECONDS)"), "between 1 millisecond and 10,000 years"),
        (&counts("SESSION (1 HOUR, GRACE PERIOD 3660001 DAYS)"), "10,000 years"),
        (&counts("HOPPING (SIZE 1 HOUR, ADVANCE BY 2 HOURS)"), "ADVANCE BY must"),
        (&counts("HOPPING (SIZE 1 HOUR, ADVANCE BY 0 HOURS)"), "ADVANCE BY must"),
        (&counts("HOPPING (SIZE 100001 SECONDS, ADVANCE BY 1 SECOND)"), "more than 100000 windows"),
        (
            &counts("TUMBLING (SIZE 1 HOUR, RETENTION 1 HOUR, GRACE PERIOD 1 SECOND)"),
            "RETENTION must",
        ),
        (
            &format!("ARRAY[{}] FROM sales GROUP BY n", many(|n| format!("COUNT({n})"))),
            "at most 1000",
        ),
        (&format!("COUNT(*) FROM sales GROUP BY {}", many(|n| n.to_string())), "at most 1000"),
    ]
    .map(|(select, words)| (format!("CREATE TABLE out AS SELECT {select}"), words));
    check_refusals(&format!("{SALES}; {SHOPS}"), &cases);
    plan_all(&table(&counts("HOPPING (SIZE 100000 SECONDS, ADVANCE BY 1 SECOND)")));
}
