//! The standard's spellings, and the names that look like them.

use headwater_sql_syntax::{Types, parse_expr, parse_statement};

use crate::expr;

#[test]
fn standard_spellings_print_as_they_parse() {
    for (text, printed) in [
        ("count(distinct a + 1)", "COUNT(DISTINCT A + 1)"),
        ("count(*) filter (where a or b) + 1", "COUNT(*) FILTER (WHERE A OR B) + 1"),
        ("extract('dow' from t)", "EXTRACT(DOW FROM T)"),
        ("extract('distinct' from t)", "EXTRACT('DISTINCT', T)"),
        ("timestamp '2030-04-09 10:00'", "CAST('2030-04-09 10:00' AS TIMESTAMP)"),
        ("t - interval '1' year", "T - INTERVAL '12 MONTHS'"),
        ("interval 90 minutes", "INTERVAL '90 MINUTES'"),
        ("interval '1.5 years -2 weeks'", "INTERVAL '18 MONTHS -14 DAYS'"),
        ("interval '1d -01:30'", "INTERVAL '1350 MINUTES'"),
        ("interval '00:00:01.5 3 ms 1m'", "INTERVAL '61503 MILLISECONDS'"),
        ("interval '-9223372036854775808 ms'", "INTERVAL '-9223372036854775808 MILLISECONDS'"),
    ] {
        assert_eq!(expr(text).to_string(), printed);
        assert_eq!(expr(printed), expr(text));
    }
}

#[test]
fn the_new_words_stay_names() {
    let text = "select sum(a) filter, interval day, interval - 1, date time, extract(year, t), \
                t + interval '1 day' day, filter(filter, x => x) from interval filter";
    assert_eq!(
        parse_statement(text, &Types::new()).unwrap().to_string(),
        "SELECT SUM(A) AS FILTER, INTERVAL AS `DAY`, INTERVAL - 1, DATE AS TIME, EXTRACT(YEAR, T), \
         T + INTERVAL '1 DAYS' AS `DAY`, FILTER(FILTER, (X) => X) FROM INTERVAL AS FILTER"
    );
}

#[test]
fn a_call_gives_up_its_modifiers() {
    let call = expr("sum(distinct a, b) filter (where c)");
    assert_eq!(call.without_modifiers(), (expr("sum(a, b)"), true, Some(&expr("c"))));
}

#[test]
fn a_bad_interval_is_refused() {
    for text in ["", "1", "day", "1 moon", "0.5 months", "0.1 ms", "1:2:3:4", "9999999999999 days"]
    {
        let error = parse_expr(&format!("interval '{text}'"), &Types::new()).unwrap_err();
        assert!(error.message.starts_with("Expected an interval"), "{text}: {error}");
    }
}
