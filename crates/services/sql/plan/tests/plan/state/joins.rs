//! The results and the refusals of joins.

use super::{check, check_refusals, internal_names, names_in_place, plan_all};

const ASKS: &str = "CREATE STREAM asks (id STRING KEY, ask STRING) WITH (%l)";
const BIDS: &str = "CREATE STREAM bids (id STRING KEY, bid STRING) WITH (%r)";
const SHIPS: &str = "CREATE TABLE ships (id STRING PRIMARY KEY, port STRING) WITH (%l)";
const PORTS: &str = "CREATE TABLE ports (id STRING PRIMARY KEY, land STRING) WITH (%r)";
const FLAGS: &str = "CREATE TABLE flags (id STRING PRIMARY KEY, flag STRING) WITH (%x)";

fn streams(key: &str, kind: &str, within: &str) -> String {
    format!(
        "{ASKS}; {BIDS}; CREATE STREAM out AS SELECT {key}, ask, bid
         FROM asks a {kind} JOIN bids b WITHIN {within} ON a.id = b.id"
    )
}

fn tables(key: &str, kind: &str, on: &str) -> String {
    format!(
        "{SHIPS}; {PORTS};
         CREATE TABLE out AS SELECT {key}, port, land FROM ships s {kind} JOIN ports p ON {on}"
    )
}

#[test]
fn streams_join_within_before_and_after() {
    let script = "r k=early @94
                  r k=first @95
                  l k=a @100 -> k=a,first @100
                  r k=last @120 -> k=a,last @120
                  r k=late @121
                  r other=b @100
                  r k=~ @100
                  l ~=keyless @100";
    check(&streams("a.id", "INNER", "(5 MILLISECONDS, 20 MILLISECONDS)"), script);
}

#[test]
fn a_right_join_measures_before_and_after_from_the_left_row() {
    let script = "l k=a @100
                  r k=early @94 -> k=,early @94
                  r k=first @95 -> k=a,first @100
                  r k=last @120 -> k=a,last @120
                  r k=late @121 -> k=,late @121";
    check(&streams("b.id", "RIGHT", "(5 MILLISECONDS, 20 MILLISECONDS)"), script);
}

#[test]
fn without_grace_a_row_without_a_partner_comes_at_once() {
    let script = "l k=a @0 -> k=a, @0
                  r k=b @5 -> k=a,b @5
                  r m=c @6 -> m=,c @6
                  l ~=keyless @7 -> ~=keyless, @7";
    check(&streams("ROWKEY", "FULL", "10 MILLISECONDS"), script);
}

#[test]
fn with_grace_a_row_without_a_partner_waits_for_its_window() {
    let script = "l k=a @0
                  l m=b @1
                  r k=c @5 -> k=a,c @5
                  l n=d @13
                  l n=e @14 -> m=b, @1";
    check(&streams("a.id", "LEFT", "10 MILLISECONDS GRACE PERIOD 2 MILLISECONDS"), script);
}

#[test]
fn a_span_of_zero_joins_rows_of_the_same_time() {
    let script = "l k=a @7
                  r k=b @7 -> k=a,b @7
                  r k=c @8";
    check(&streams("a.id", "INNER", "0 SECONDS GRACE PERIOD 0 SECONDS"), script);
}

#[test]
fn a_stream_sees_the_current_row_of_a_table() {
    let sql = format!(
        "{ASKS}; {PORTS};
         CREATE STREAM out AS SELECT ask, a.id, land FROM asks a LEFT JOIN ports p ON p.id = ask"
    );
    let script = "l 1=kiel @1 -> kiel=1, @1
                  r kiel=de @2
                  l 2=kiel @3 -> kiel=2,de @3
                  r kiel=~ @4
                  l 3=kiel @5 -> kiel=3, @5";
    check(&sql, script);
}

#[test]
fn each_kind_of_table_join_keeps_its_sides() {
    let inputs = ["l k=a @1", "r k=b @2", "l k=~ @3", "r k=~ @4"];
    for (kind, key, results) in [
        ("INNER", "s.id", ["", "k=a,b @2", "k=~ @3", ""]),
        ("LEFT", "s.id", ["k=a, @1", "k=a,b @2", "k=~ @3", ""]),
        ("RIGHT", "p.id", ["", "k=a,b @2", "k=,b @3", "k=~ @4"]),
        ("FULL", "ROWKEY", ["k=a, @1", "k=a,b @2", "k=,b @3", "k=~ @4"]),
    ] {
        let lines =
            inputs.iter().zip(results).map(|(input, result)| format!("{input} -> {result}\n"));
        check(&tables(key, kind, "s.id = p.id"), &String::from_iter(lines));
    }
}

#[test]
fn a_foreign_key_follows_both_tables() {
    let script = "l ada=kiel @1 -> ada=kiel, @1
                  r kiel=de @2 -> ada=kiel,de @2
                  l bea=kiel @3 -> bea=kiel,de @3
                  r oslo=no @4
                  l ada=oslo @5 -> ada=oslo,no @5
                  r kiel=~ @6 -> bea=kiel, @6
                  l ada=~ @7 -> ada=~ @7
                  r oslo=se @8";
    check(&tables("s.id", "LEFT", "port = p.id"), script);
}

#[test]
fn a_third_table_joins_the_result_of_a_foreign_key() {
    let sql = format!(
        "{SHIPS}; {PORTS}; {FLAGS}; CREATE TABLE out AS SELECT f.id, land, flag
         FROM ships s JOIN ports p ON port = p.id JOIN flags f ON f.id = s.id"
    );
    let script = "x ada=red @1
                  l ada=kiel @2
                  r kiel=de @3 -> ada=de,red @3
                  x ada=blue @4 -> ada=de,blue @4
                  r kiel=~ @5 -> ada=~ @5";
    check(&sql, script);
}

#[test]
fn a_foreign_key_follows_a_full_join_and_keeps_its_key() {
    let sql = format!(
        "{SHIPS}; {PORTS}; {FLAGS}; CREATE TABLE out AS SELECT ROWKEY, flag, land
         FROM ships s FULL JOIN flags f ON s.id = f.id LEFT JOIN ports p ON port = p.id"
    );
    let script = "r kiel=de @1
                  x ada=red @2 -> ada=red, @2
                  l ada=kiel @3 -> ada=red,de @3
                  l ada=~ @4 -> ada=red, @4";
    check(&sql, script);
}

#[test]
fn a_key_that_a_full_join_has_set_to_null_finds_no_partner() {
    for (kind, alone) in [("INNER", ""), ("LEFT", "k=,de, @2")] {
        let sql = format!(
            "{SHIPS}; {PORTS}; {FLAGS}; CREATE TABLE out AS SELECT s.id, port, land, flag
             FROM ships s FULL JOIN ports p ON s.id = p.id {kind} JOIN flags f ON s.id = f.id"
        );
        check(&sql, &format!("x k=red @1\nr k=de @2 -> {alone}\nl k=kiel @3 -> k=kiel,de,red @3"));
    }
}

#[test]
fn a_key_that_is_null_finds_no_partner_in_an_outer_join_of_streams() {
    for (kind, key, first) in [("LEFT", "a.id", ""), ("FULL", "ROWKEY", "k=,,sold @1")] {
        let sql = format!(
            "{ASKS}; {BIDS}; CREATE STREAM deals (id STRING KEY, deal STRING) WITH (%x);
             CREATE STREAM out AS SELECT {key}, ask, bid, deal FROM asks a
             LEFT JOIN bids b WITHIN 1 HOUR ON a.id = b.id {kind} JOIN deals d WITHIN 1 HOUR ON b.id = d.id"
        );
        let script = format!(
            "x k=sold @1 -> {first}
             l k=a @2 -> k=a,, @2
             r k=b @3 -> k=a,b,sold @3"
        );
        check(&sql, &script);
    }
}

#[test]
fn the_longest_chain_of_joins_runs() {
    let tables = String::from_iter((0..=64).map(|n| {
        format!(
            "CREATE TABLE t{n} (k STRING PRIMARY KEY, v INT)
             WITH (kafka_topic='t{n}', format='delimited', partitions=1);"
        )
    }));
    let joins = String::from_iter((1..=64).map(|n| format!(" LEFT JOIN t{n} ON t0.k = t{n}.k")));
    let planned =
        plan_all(&format!("{tables} CREATE TABLE out AS SELECT t0.k, t0.v, t64.v FROM t0 {joins}"));
    planned.play(&mut planned.driver(), "t0 k=1 @1 -> k=1, @1\nt64 k=2 @2 -> k=1,2 @2");
}

#[test]
fn windows_of_sources_are_a_part_of_the_key() {
    let window = "window_type='tumbling', window_size='10 milliseconds'";
    let sql = format!(
        "CREATE STREAM a (id STRING KEY, n INT) WITH (%l, {window});
         CREATE STREAM b (id STRING KEY, m INT) WITH (%r, {window});
         CREATE STREAM out AS SELECT a.id, n, m FROM a JOIN b WITHIN 1 HOUR ON a.id = b.id"
    );
    let script = "l k[0]=1 @1
                  r k[10]=2 @11
                  r k[0]=3 @2 -> k[0]=1,3 @2";
    check(&sql, script);
}

#[test]
fn a_synthetic_key_takes_a_free_name() {
    let sql = format!(
        "CREATE STREAM a (rowkey STRING KEY, rowkey_7 STRING) WITH (%l); {BIDS};
         CREATE STREAM out AS SELECT * FROM a JOIN bids WITHIN 1 HOUR ON UCASE(rowkey_7) = UCASE(bid)"
    );
    assert_eq!(plan_all(&sql).query.sink.columns[0].name, "ROWKEY_8");
    check(&sql, "l 1=x @1\nr 2=X @2 -> X=1,x,2,X @2");
}

#[test]
fn stores_and_topics_keep_their_names() {
    let sql = format!(
        "{ASKS}; {BIDS}; {FLAGS}; CREATE STREAM out AS SELECT bid, flag FROM asks a
         LEFT JOIN bids b WITHIN 1 HOUR GRACE PERIOD 1 HOUR ON ask = b.id JOIN flags f ON bid = f.id"
    );
    let names = [
        "join-1-left-repartition",
        "join-1-left-shared-join-store-changelog",
        "join-1-outer-other-join-store-changelog",
        "join-1-this-join-store-changelog",
        "join-2-left-repartition",
        "join-2-right-changelog",
    ];
    assert_eq!(names_in_place(&sql), names);
    let names = [
        "join-1-changelog",
        "join-1-left-changelog",
        "join-1-right-changelog",
        "join-1-right-repartition",
        "join-1-subscription-registration-topic",
        "join-1-subscription-response-topic",
        "join-1-subscription-store-changelog",
        "rows-changelog",
    ];
    assert_eq!(names_in_place(&tables("s.id", "INNER", "port = p.id")), names);
    let sql = format!(
        "{SHIPS}; CREATE TABLE out AS SELECT a.id, b.port FROM ships a JOIN ships b ON a.id = b.id"
    );
    let names = [
        "join-1-left-changelog",
        "join-1-left-repartition",
        "join-1-right-changelog",
        "join-1-right-repartition",
        "results-repartition",
        "rows-changelog",
    ];
    assert_eq!(internal_names(&sql), names);
}

#[test]
fn wrong_joins_are_refused() {
    let source = |kind, name, columns, more| {
        format!(
            "CREATE {kind} {name} ({columns}) WITH (kafka_topic='{name}', format='json', {more});"
        )
    };
    let (stream, table) = ("k INT KEY, v INT, m MAP<STRING, INT>", "k INT PRIMARY KEY, v INT");
    let tumbling = "partitions=1, window_type='tumbling', window_size='1 hour'";
    let sources = [
        source("STREAM", "s", stream, "partitions=1"),
        source("STREAM", "z", stream, "partitions=1"),
        source("STREAM", "hours", stream, tumbling),
        source("STREAM", "hours2", stream, tumbling),
        source("STREAM", "days", stream, &tumbling.replace("hour", "day")),
        source("STREAM", "visits", stream, "partitions=1, window_type='session'"),
        source("TABLE", "t", table, "partitions=1"),
        source("TABLE", "u", table, "partitions=1"),
        source("TABLE", "cdc", "k STRUCT<id INT> PRIMARY KEY, v INT", "partitions=1"),
        source("TABLE", "pair", "k STRUCT<id INT, n INT> PRIMARY KEY, v INT", "partitions=1"),
        source("STREAM", "copy", stream, "partitions=1").replace("'copy'", "'s'"),
    ];
    let cases = [
        ("s JOIN z ON s.k = z.k", "WITHIN"),
        ("s JOIN t WITHIN 1 HOUR ON s.k = t.k", "no WITHIN"),
        ("t JOIN s ON s.k = t.k", "stream first"),
        ("s FULL JOIN t ON s.k = t.k", "INNER JOIN or LEFT JOIN"),
        ("s RIGHT JOIN t ON s.k = t.k", "INNER JOIN or LEFT JOIN"),
        ("s JOIN t ON s.k = t.v", "primary key"),
        ("s JOIN t ON s.k > t.k", "one comparison"),
        ("s JOIN t ON s.k = t.k AND s.v = t.v", "one comparison"),
        ("s JOIN t ON s.k = 1", "exactly one source"),
        ("s JOIN t ON s.k + t.v = t.k", "exactly one source"),
        ("s JOIN t ON s.k = s.v", "must compare T"),
        ("s JOIN t ON CAST(s.k AS STRING) = t.k", "same type"),
        ("s JOIN z WITHIN 1 HOUR ON CAST(s.k AS BIGINT) = z.k", "same type"),
        ("s JOIN z WITHIN 1 HOUR ON ARRAY[s.m] = ARRAY[z.m]", "MAP"),
        ("s JOIN hours WITHIN 1 HOUR ON s.k = hours.k", "only one of them"),
        ("hours JOIN visits WITHIN 1 HOUR ON hours.k = visits.k", "sessions"),
        ("hours JOIN days WITHIN 1 HOUR ON hours.k = days.k", "must be the same"),
        ("hours JOIN hours2 WITHIN 1 HOUR ON hours.v = hours2.k", "by their keys"),
        ("t FULL JOIN u ON t.v = u.k", "foreign key"),
        ("t FULL JOIN cdc ON t.k = cdc.k->id", "keys of different types"),
        ("t JOIN cdc ON t.v = cdc.v", "the key is (CDC.K->ID)"),
        ("t JOIN pair ON t.v = pair.k->id", "primary key"),
        ("t JOIN t ON t.v = t.k", "two sources of the query are named T"),
        ("s JOIN copy WITHIN 1 HOUR ON s.k = copy.k", "through two sources"),
    ];
    let cases =
        cases.map(|(from, words)| (format!("CREATE STREAM out AS SELECT * FROM {from}"), words));
    check_refusals(&sources.concat(), &cases);
}
