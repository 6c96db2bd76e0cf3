//! Pull queries over rows that two scans share, as two servers would.

mod cache;

use headwater_formats::Value;
use headwater_sql_expr::Functions;
use headwater_sql_formats::MemoryRegistry;
use headwater_sql_plan::pull::{Access, Answer, Ending, Form, PullQuery, Row};
use headwater_sql_plan::{Binder, Catalog, Environment, Settings, plan};
use headwater_sql_syntax::{Column, SqlType, Statement, Types, parse_statement};
use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

static FUNCTIONS: LazyLock<Arc<Functions>> = LazyLock::new(Arc::default);

fn apply(catalog: &mut Catalog, sql: &str, sequence: u64) {
    let environment = Environment {
        functions: FUNCTIONS.clone(),
        registry: Arc::new(MemoryRegistry::default()),
        settings: &Settings::default(),
        topics: &BTreeMap::new(),
        sequence,
        now_ms: 0,
    };
    let statement = parse_statement(sql, &Types::new()).unwrap();
    for change in plan(&statement, catalog, &environment).unwrap().changes {
        catalog.apply(&change.key, change.value.as_deref());
    }
}

fn plan_with(sql: &str, off: &str) -> Result<PullQuery, String> {
    let (mut catalog, mut settings) = (Catalog::default(), Settings::default());
    for (create, topic) in [
        ("SOURCE TABLE stock (city STRING PRIMARY KEY, shelf INT PRIMARY KEY, n INT)", "stock"),
        ("SOURCE TABLE names (name STRING PRIMARY KEY, n INT)", "names"),
        ("STREAM sales (city STRING, shelf INT, n INT)", "sales"),
    ] {
        let sql =
            format!("CREATE {create} WITH (kafka_topic='{topic}', format='JSON', partitions=1);");
        apply(&mut catalog, &sql, 0);
    }
    settings.set(off, "false");
    let Ok(Statement::Query(query)) = parse_statement(sql, &Types::new()) else {
        return Err("no query".to_owned());
    };
    let binder = Binder::new(FUNCTIONS.clone(), &settings, Arc::new(|_| {}));
    PullQuery::plan(&query, &catalog, &binder).map_err(|error| error.message)
}

fn row(city: &str, shelf: i32, n: Option<i32>) -> Row {
    vec![city.into(), shelf.into(), n.into(), 0_i64.into(), 0.into(), 0_i64.into()]
}

fn print(columns: &[Column], rows: &[Row]) -> String {
    let answer = Answer::new(Form::QueryStream, columns).unwrap();
    rows.iter().map(|row| answer.row(row).unwrap().replace('"', "")).collect()
}

fn ask(sql: &str) -> String {
    let query = plan_with(sql, "").unwrap();
    let (mut merge, mut rows) = (query.merge(), Vec::new());
    for server in [
        [row("Kiel", 1, Some(5)), row("Bonn", 1, Some(9))],
        [row("Kiel", 2, Some(7)), row("Ulm", 1, None)],
    ] {
        let mut scan = query.scan();
        for part in server.iter().filter_map(|row| scan.push(row)) {
            let mut text = Vec::new();
            query.write_part(&part, &mut text);
            rows.extend(merge.push(query.read_part(&text).unwrap()).unwrap());
        }
    }
    rows.extend(merge.finish().unwrap().0);
    print(query.columns(), &rows)
}

#[test]
fn the_merge_sorts_groups_and_limits_the_rows_of_all_scans() {
    for (sql, rows) in [
        ("n FROM stock WHERE shelf = 1", "[5][9][null]"),
        ("n FROM stock WHERE n NOT IN (5, 7)", "[9]"),
        ("COUNT(*) FILTER (WHERE NOT n > 5) FROM stock", "[1]"),
        ("n / 3.0 FROM stock LIMIT 1", "[1.666667]"),
        ("n FROM stock LIMIT 3", "[5][9][7]"),
        ("n FROM stock ORDER BY n LIMIT 0", ""),
        ("n FROM stock ORDER BY n", "[null][5][7][9]"),
        ("city FROM stock ORDER BY n DESC LIMIT 1", "[Bonn]"),
        ("city, -n AS n FROM sales ORDER BY 1 DESC, n", "[Ulm,null][Kiel,-7][Kiel,-5][Bonn,-9]"),
        ("city, SUM(n) FROM sales GROUP BY city HAVING COUNT(*) > 1", "[Kiel,12]"),
        ("LEN(city) + 1 FROM stock GROUP BY LEN(city) ORDER BY COUNT(*) DESC", "[5][4]"),
        ("COUNT(*), COUNT(n), MAX(n) FROM stock", "[4,3,9]"),
        ("COUNT(*) FROM stock WHERE n > 100", "[0]"),
        ("SUM(n), AVG(n) FROM stock WHERE n > 100", "[null,null]"),
        ("SUM(n * 200000000), SUM(n * 300000000), SUM(n) FROM stock", "[null,null,21]"),
        ("COUNT(DISTINCT city), COUNT(DISTINCT shelf), SUM(DISTINCT shelf) FROM stock", "[3,2,3]"),
        ("COUNT(*) FILTER (WHERE n > 5), MIN(n) FILTER (WHERE shelf = 2) FROM stock", "[2,7]"),
        ("LEN(city) AS size, COUNT(DISTINCT shelf) FROM stock GROUP BY size", "[3,1][4,2]"),
        ("COUNT(*) FROM stock WHERE n > 100 GROUP BY city", ""),
    ] {
        assert_eq!(ask(&format!("SELECT {sql};")), rows, "{sql}");
    }
}

#[test]
fn a_query_reads_only_the_keys_that_can_match() {
    for (condition, keys) in [
        ("city = 'a' AND 1 + 1 = shelf AND n > 0", "[a,2]"),
        ("city IN ('b', 'a', 'b') AND (shelf = 1 OR shelf = 2)", "[a,1][a,2][b,1][b,2]"),
        ("city = 'a' AND shelf = 1 OR city = 'b' AND shelf = 2", "[a,1][b,2]"),
        ("city = 'a' AND shelf = 1 AND shelf = 2", ""),
        ("city = 'a' AND shelf = 1.5", ""),
        ("city = 'a'", "all"),
        ("city = 'a' AND shelf = n", "all"),
        ("city = 'a' AND shelf = 1 OR n = 1", "all"),
        ("NOT (city = 'a' AND shelf = 1)", "all"),
    ] {
        let query =
            plan_with(&format!("SELECT city, shelf FROM stock WHERE {condition};"), "").unwrap();
        let read = match query.access() {
            Access::Keys(keys) => print(query.columns(), keys),
            Access::Table | Access::Stream => "all".to_owned(),
        };
        assert_eq!(read, keys, "{condition}");
    }
    let choices = vec!["(shelf = 1 OR n = 2 AND city = 'a' OR shelf = 3)"; 200].join(" AND ");
    assert!(plan_with(&format!("SELECT * FROM stock WHERE {choices};"), "").is_ok());
}

#[test]
fn a_refusal_says_why() {
    let scan = "ksql.query.pull.table.scan.enabled";
    for (sql, off, why) in [
        ("n FROM stock GROUP BY city", "", "N must be in GROUP BY"),
        ("COUNT(*) FROM stock GROUP BY 1", "", "GROUP BY expects a column"),
        ("n FROM stock HAVING n > 1", "", "HAVING needs GROUP BY"),
        ("n FROM stock ORDER BY 2", "", "from 1 to 1"),
        ("ROWOFFSET FROM sales", "", "cannot use ROWOFFSET"),
        ("EXPLODE(ARRAY[n]) FROM sales", "", "cannot use EXPLODE"),
        ("n FROM sales PARTITION BY n", "", "cannot have PARTITION BY"),
        ("n FROM stock WHERE city = 'a'", scan, "(CITY, SHELF)"),
        ("n FROM sales", "ksql.query.pull.stream.enabled", "on streams"),
        ("n FROM stock LIMIT 1", "ksql.query.pull.limit.clause.enabled", "LIMIT"),
        ("n FROM stock", "ksql.pull.queries.enable", "forbids pull queries"),
    ] {
        let error = plan_with(&format!("SELECT {sql};"), off).err().unwrap_or_default();
        assert!(error.contains(why), "{sql}: {error}");
    }
    assert!(plan_with("SELECT n FROM names WHERE name > 'k';", scan).is_ok());
}

#[test]
fn memory_is_bounded_and_a_limit_keeps_it_small() {
    let large = "x".repeat(4 << 20);
    let push_all = |sql| {
        let query = plan_with(sql, "").unwrap();
        let (mut scan, mut merge) = (query.scan(), query.merge());
        let mut row = row(&large, 0, None);
        (0..70).try_for_each(|number| {
            row.splice(1..2, [Value::from(number)]);
            merge.push(scan.push(&row).unwrap()).map(drop).map_err(|error| error.to_string())
        })
    };
    for sql in [
        "SELECT city FROM sales ORDER BY shelf;",
        "SELECT LATEST_BY_OFFSET(city) FROM sales GROUP BY shelf;",
    ] {
        assert!(push_all(sql).unwrap_err().contains("more than 256 MiB"), "{sql}");
    }
    assert_eq!(push_all("SELECT city FROM sales ORDER BY shelf LIMIT 3;"), Ok(()));
}

#[test]
fn a_part_of_another_query_is_refused() {
    let (query, mut text) = (plan_with("SELECT n FROM sales;", "").unwrap(), Vec::new());
    query.write_part(&[1.into(), 2.into()], &mut text);
    assert!(query.read_part(&text).is_err() && query.read_part(b"\"!\"").is_err());
}

#[test]
fn each_form_has_its_header_and_its_end() {
    let columns = [Column::key("ID", SqlType::Integer)];
    let parse = |text: String| text.parse::<serde_json::Value>().unwrap();
    let stream = Answer::new(Form::QueryStream, &columns).unwrap();
    let header = r#"{"queryId":"q","columnNames":["ID"],"columnTypes":["INTEGER"]}"#;
    assert_eq!(stream.header("q"), header);
    assert_eq!(stream.ending(Ending::Completed), None);
    let protobuf = Answer::new(Form::Protobuf, &columns).unwrap();
    let header = parse(protobuf.header("q"));
    let text = |name: &str| header.pointer(&format!("/header/{name}")).unwrap().as_str().unwrap();
    assert_eq!([text("queryId"), text("schema")], ["q", "`ID` INTEGER KEY"]);
    assert!(text("protoSchema").contains("int32 ID = 1;"));
    assert_eq!(protobuf.row(&[1.into()]).unwrap(), r#"{"row":{"protobufBytes":"CAE="}}"#);
    let error = parse(protobuf.error(50_000, "gone"));
    assert_eq!(error.pointer("/errorMessage/message").unwrap(), "gone");
}

#[test]
fn a_sort_key_is_the_selected_value_itself() {
    let query = plan_with("SELECT UUID() AS id FROM sales ORDER BY id;", "").unwrap();
    let (mut scan, mut merge) = (query.scan(), query.merge());
    for _ in 0..30 {
        merge.push(scan.push(&row("Ulm", 1, None)).unwrap()).unwrap();
    }
    let (rows, _) = merge.finish().unwrap();
    assert!(rows.is_sorted_by_key(|row| row.first().and_then(Value::as_str)));
}

#[test]
fn the_lists_of_a_query_are_bounded() {
    for (clause, item, between) in
        [("ORDER BY", "n + @", ","), ("GROUP BY", "n + @", ","), ("HAVING", "SUM(@) > 0", " OR ")]
    {
        let items = Vec::from_iter((0..=1000).map(|n| item.replace('@', &n.to_string())));
        let sql = format!("SELECT COUNT(*) FROM sales {clause} {};", items.join(between));
        assert!(plan_with(&sql, "").err().unwrap().contains("at most 1000"), "{clause}");
    }
}
