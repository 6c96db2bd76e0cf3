//! The standard SQL of views: it prints as it parses, and what is missing has a name.

use headwater_sql_syntax::{Statement, Types, parse_statement};

fn view(select: &str) -> Result<Statement, String> {
    parse_statement(&format!("CREATE MATERIALIZED VIEW v AS {select}"), &Types::new())
        .map_err(|it| it.message)
}

#[test]
fn each_construct_prints_in_its_plain_form() {
    for (written, plain) in [
        (
            "with a (x) as materialized (select 1 from t), b as (select * from a) select distinct x from a, b c (y)",
            "WITH A (X) AS (SELECT 1 FROM T), B AS (SELECT * FROM A) SELECT DISTINCT X FROM A, B AS C (Y)",
        ),
        (
            "select * from (a cross join b) natural left join (select * from c) d join e using (x, y)",
            "SELECT * FROM (A CROSS JOIN B) NATURAL LEFT JOIN (SELECT * FROM C) AS D INNER JOIN E USING (X, Y)",
        ),
        (
            "(select x from a limit 1) union all (select x from b) except select x from c order by 1 nulls first offset 2 rows fetch first 3 rows only",
            "(SELECT X FROM A LIMIT 1) UNION ALL SELECT X FROM B EXCEPT SELECT X FROM C ORDER BY 1 NULLS FIRST LIMIT 3 OFFSET 2",
        ),
        (
            "select ((select x from a) + 1) from ((select x from b) union (select x from c)) u",
            "SELECT (SELECT X FROM A) + 1 FROM (SELECT X FROM B UNION SELECT X FROM C) AS U",
        ),
        (
            "select 1 from t where not exists (select 1 from a) and x <> all (select x from a) and y is not true",
            "SELECT 1 FROM T WHERE NOT EXISTS (SELECT 1 FROM A) AND NOT X IN (SELECT X FROM A) AND Y IS DISTINCT FROM true",
        ),
        (
            "select substring(x from 1 for 2) || y::text, z::numeric(5, 2) from t group by x > 1",
            "SELECT SUBSTRING(X, 1, 2) || CAST(Y AS STRING), CAST(Z AS DECIMAL(5, 2)) FROM T GROUP BY (X > 1)",
        ),
        (
            "select x::numeric from t over limit all",
            "SELECT CAST(X AS DECIMAL(58, 20)) FROM T AS OVER",
        ),
        ("select d - interval '90' day (3) from t", "SELECT D - INTERVAL '90 DAYS' FROM T"),
        // The new keywords are still names.
        (
            "select x union, exists(y) offset from t using",
            "SELECT X AS UNION, EXISTS(Y) AS OFFSET FROM T AS USING",
        ),
    ] {
        assert_eq!(
            view(written).unwrap().to_string(),
            format!("CREATE MATERIALIZED VIEW V AS {plain}")
        );
        assert_eq!(view(plain), view(written));
    }
}

#[test]
fn an_unsupported_construct_is_rejected_by_its_name() {
    for (select, name) in [
        ("select rank() over (order by x) from t", "A window function (OVER)"),
        ("select 1 + sum(x) over w from t", "A window function (OVER)"),
        ("select x from t window w as (order by x)", "A window function (WINDOW .. AS)"),
        ("select percentile_cont(0.5) within group (order by x) from t", "WITHIN GROUP"),
        ("select array_agg(x order by y) from t", "ORDER BY within a call"),
        ("with recursive a as (select 1 from t) select * from a", "WITH RECURSIVE"),
        ("select distinct on (x) y from t", "DISTINCT ON"),
        ("select * from t, lateral (select 1 from u) l", "LATERAL"),
        ("select * from unnest(x)", "A function in FROM"),
        ("select * from (values (1)) a", "VALUES as a query"),
        ("select * from t where x in (select 1)", "A SELECT without FROM"),
        ("select * from public.t", "A schema before the name of a table"),
        ("select * from t tablesample system (1)", "TABLESAMPLE"),
        ("select * from t where (a, b) in (select a, b from u)", "A row of several values"),
        ("select * from t where a > all (select a from u)", "> ALL"),
        ("select * from t where a ilike 'x'", "ILIKE"),
        ("select a from t group by grouping sets ((a))", "GROUPING SETS"),
        ("select a from t except all select a from u", "EXCEPT ALL"),
        ("select a from t order by a fetch first 1 row with ties", "WITH TIES"),
        ("select trim(both 'x' from a) from t", "TRIM with FROM"),
        ("select position('x' in a) from t", "POSITION with IN"),
        ("select count(t.*) from t", "A whole row as an argument"),
        ("select count(*) from t group by ()", "An empty list of keys"),
        ("select a from t left join u join v on a = b on a = c", "A join before the ON of another"),
        ("select a from t for update", "FOR UPDATE"),
    ] {
        let error = view(select).unwrap_err();
        assert!(error.starts_with(&format!("{name} is not supported.")), "{select}: {error}");
    }
}

#[test]
fn other_statements_name_the_construct_that_needs_a_view() {
    for (text, construct) in [
        ("with a as (select * from t) select * from a", "WITH"),
        ("select distinct a from t emit changes", "SELECT DISTINCT"),
        (
            "create stream s as select * from t union all select * from u",
            "UNION, INTERSECT or EXCEPT",
        ),
        ("insert into s select * from t where a in (select a from u)", "a subquery"),
        ("explain select * from t, u", "a comma in FROM"),
    ] {
        let error = parse_statement(text, &Types::new()).unwrap_err().message;
        assert!(
            error.starts_with(&format!("Only a view can have {construct}.")),
            "{text}: {error}"
        );
    }
}

#[test]
fn a_view_lists_the_tables_of_all_its_subqueries() {
    let select = "with a as (select * from a), b as (select * from a, c) select (select 1 from d) from b \
        join e on exists (select 1 from f, a) union (with g as (select 1 from b) select * from g) union select * from g";
    let Ok(Statement::CreateAs(create)) = view(select) else { panic!() };
    assert_eq!(
        String::from_iter(create.query.tables().iter().map(|it| it.text.as_str())),
        "ACEFDG"
    );
}

#[test]
fn nesting_and_joins_have_limits() {
    for (open, close) in [
        ("select * from (", ") t"),
        ("select (", ") from t"),
        ("(", ")"),
        ("with a as (", ") select * from a"),
    ] {
        let nested = |levels: usize| {
            view(&format!("{}select x from t{}", open.repeat(levels), close.repeat(levels)))
        };
        assert!(nested(15).is_ok());
        assert!(
            [16, 20_000]
                .into_iter()
                .all(|levels| nested(levels).unwrap_err().contains("at most 16 levels"))
        );
    }
    assert!(
        view(&format!("select * from {}t", "(".repeat(100_000)))
            .unwrap_err()
            .contains("at most 16 levels")
    );
    let half = format!("select 1 from t{}", ", t".repeat(33));
    assert!(view(&format!("{half} union {half}")).unwrap_err().contains("at most 64 joins"));
}
