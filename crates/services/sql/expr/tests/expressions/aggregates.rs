//! Aggregates: adding, taking back and merging.

use headwater_formats::Value;
use headwater_sql_expr::{BoundAggregate, EvalError, LIMIT_WARNING, Scope, bind_aggregate};
use headwater_sql_syntax::{Column, Expr, SqlError, SqlType};

use crate::{FUNCTIONS, check_with, expr, shown, ty, value};

/// Rows of one column `X`, in a statement that limits `COLLECT_SET` to two values.
struct OneColumn(SqlType);

impl Scope for OneColumn {
    fn resolve(&self, expr: &Expr) -> Result<Option<(usize, SqlType)>, SqlError> {
        vec![Column::value("X", self.0.clone())].resolve(expr)
    }

    fn setting(&self, name: &str) -> Option<String> {
        (name == "ksql.functions.collect_set.limit").then(|| "2".to_owned())
    }
}

fn bound(call: &str, column: &str) -> Result<BoundAggregate, SqlError> {
    bind_aggregate(&expr(call), &OneColumn(ty(column)), &FUNCTIONS)
}

/// A query goes on after an error with a warning.
fn without_warning(outcome: Result<(), EvalError>) -> Result<(), EvalError> {
    outcome.or_else(|error| if error.warning().is_some() { Ok(()) } else { Err(error) })
}

fn state_of(call: &BoundAggregate, values: &[Value]) -> Result<Value, EvalError> {
    let mut state = call.init();
    values.chunks(1).try_for_each(|row| without_warning(call.add(&mut state, row))).map(|()| state)
}

/// Runs `call | type | value; value`. Two sessions that split the values must give the same result,
/// and so must a table that had one more row.
fn run(line: &str) -> String {
    run_as(line, |call| call)
}

fn run_as(line: &str, adapt: fn(BoundAggregate) -> BoundAggregate) -> String {
    let [call, column, values] = line.split('|').collect::<Vec<_>>()[..] else { panic!("{line}") };
    let values: Vec<_> = values.split(';').map(|text| value(text, &ty(column))).collect();
    let call = match bound(call, column) {
        Ok(call) => adapt(call),
        Err(error) => return format!("refused: {error}"),
    };
    let result = |state: &Value| match call.result(state) {
        Ok(Value::Float64(number)) => format!("DOUBLE {number:.4}"),
        Ok(other) => shown(&other, call.ty()),
        Err(error) => format!("failed: {error}"),
    };
    let mut state = state_of(&call, &values).unwrap();
    let whole = result(&state);
    for split in 0..=values.len() {
        let mut merged = state_of(&call, &values[..split]).unwrap();
        let later = state_of(&call, &values[split..]).unwrap();
        without_warning(call.merge(&mut merged, later)).unwrap();
        assert_eq!(result(&merged), whole, "{line}, merged at {split}");
    }
    for rows in (0..values.len()).rev().filter(|_| call.can_undo()) {
        call.undo(&mut state, &values[rows..]).unwrap();
        let expected = result(&state_of(&call, &values[..rows]).unwrap());
        assert_eq!(result(&state), expected, "{line}, back at {rows}");
    }
    whole
}

#[test]
fn numbers() {
    let table = "count(*) | INT | 4; NULL ==> BIGINT 2
         count(x) | INT | 4; NULL ==> BIGINT 1
         count(8 / x) | INT | 4; 0 ==> BIGINT 1
         sum(x) | INT | 2147483647; NULL; 1 ==> failed: too large for INT
         sum(x) | INT | 2147483647; 1; -2 ==> INTEGER 2147483646
         sum(x) | BIGINT | -9000000000000000000; -9000000000000000000 ==> failed: too large for BIGINT
         sum(x) | BIGINT | 9000000000000000000; 9000000000000000000; -9000000000000000000 ==> BIGINT 9000000000000000000
         sum(x * x) | INT | 3; 100000; 4 ==> failed: has overflowed
         sum(x * x) FILTER (WHERE x < 9) | INT | 3; 100000; NULL; 4 ==> INTEGER 25
         count(*) FILTER (WHERE x * x > 9) | INT | 4; 100000 ==> failed: has overflowed
         count(*) FILTER (WHERE x) | INT | 4 ==> refused: BOOLEAN
         count(DISTINCT x) | STRING | 'b'; 'a'; NULL; 'b' ==> BIGINT 2
         sum(DISTINCT x) | INT | 4; 5; 4 ==> INTEGER 9
         max(DISTINCT x) | INT | 4; 5; 4 ==> INTEGER 5
         topk(DISTINCT x, 2) | INT | 4 ==> refused: take DISTINCT
         sum_list(x) | ARRAY<INT> | ARRAY[2147483647, 1] ==> failed: too large for INT
         avg(x) | DOUBLE | 1.5e308; 1.5e308; -1.5e308; -1.5e308 ==> DOUBLE 0.0000
         sum(x) | DECIMAL(3, 1) | NULL ==> DECIMAL(3, 1) 0.0
         sum(x) | DECIMAL(3, 1) | 60; 0.5 ==> DECIMAL(3, 1) 60.5
         sum(x) | DECIMAL(3, 1) | 60; 40 ==> failed: too large
         sum(x) | DECIMAL(3, 1) | 60; 40; -1 ==> DECIMAL(3, 1) 99.0
         sum(x) | STRING | 'a' ==> refused: does not take
         sum(sum(x)) | INT | 1 ==> refused: not allowed here
         sum_list(x) | ARRAY<BIGINT> | ARRAY[1, NULL]; NULL; ARRAY[2, 3] ==> BIGINT 6
         avg(x) | BIGINT | 9000000000000000000; 9000000000000000000 ==> DOUBLE 9000000000000000000.0000
         avg(x) | DOUBLE | 1; NULL; 2 ==> DOUBLE 1.5000
         min(x) | STRING | NULL; 'b'; 'a'; 'c' ==> STRING a
         max(x) | DATE | '2031'; '2032'; NULL ==> DATE 2032-01-01
         max(x) | ARRAY<INT> | NULL ==> refused: no order
         stddev_sample(x) | INT | 2; 4; NULL; 4; 10 ==> DOUBLE 3.4641
         stddev_samp(x) | BIGINT | 5000000002; 5000000004; 5000000009 ==> DOUBLE 13.0000
         correlation(x, x * x) | INT | 1; 2; NULL; 3 ==> DOUBLE 0.9897
         correlation(x, 1) | INT | 1; 2 ==> DOUBLE NaN";
    check_with(table, &run);
}

#[test]
fn in_standard_sql_no_numbers_have_no_sum_and_no_mean() {
    let table = "sum(x) | INT | NULL; NULL ==> INTEGER null
         sum(x) | INT | NULL; 4; -4 ==> INTEGER 0
         sum(x) | INT | 2147483647; 1 ==> failed: too large for INT
         sum(DISTINCT x) | DECIMAL(3, 1) | NULL ==> DECIMAL(3, 1) null
         avg(x) | INT | NULL ==> DOUBLE null
         avg(x) | INT | NULL; 1; 2 ==> DOUBLE 1.5000
         count(x) | INT | NULL ==> BIGINT 0";
    check_with(table, &|line| run_as(line, BoundAggregate::standard));
}

#[test]
fn statistics_and_truths_have_their_standard_names() {
    let table = "stddev(x) | INT | 2; 4; NULL; 4; 10 ==> DOUBLE 3.4641
         variance(x) | INT | 2; 4; 4; 10 ==> DOUBLE 12.0000
         var_samp(x) | INT | 2 ==> DOUBLE null
         var_pop(x) | INT | 2; 4; 4; 10 ==> DOUBLE 9.0000
         stddev_pop(x) | INT | 2 ==> DOUBLE 0.0000
         bool_and(x) | BOOLEAN | true; NULL; false ==> BOOLEAN false
         bool_and(x) | BOOLEAN | true; NULL ==> BOOLEAN true
         bool_or(x) | BOOLEAN | false; true ==> BOOLEAN true
         bool_or(x) | BOOLEAN | NULL ==> BOOLEAN null
         max(x) | BOOLEAN | false; true ==> BOOLEAN true";
    check_with(table, &run);
}

#[test]
fn exact_sums_keep_no_trace_of_a_row_that_has_left() {
    let odd = "3.4e38; LN(0); 1.7e308; 1.7e308; -LN(0); 4.9e-324; LN(-1)";
    for (call, expected) in [
        ("sum(x)", "30.0000"),
        ("avg(x)", "15.0000"),
        ("sum_list(ARRAY[x, NULL, x])", "60.0000"),
        ("stddev_samp(x)", "50.0000"),
        ("stddev_sample(x)", "7.0711"),
        ("correlation(x, -x)", "-1.0000"),
    ] {
        let table = format!(
            "{call} | DOUBLE | 10; 20 ==> DOUBLE {expected}
             {call} | DOUBLE | 10; 20; {odd} ==> DOUBLE NaN"
        );
        check_with(&table, &|line| run_as(line, BoundAggregate::exact));
        check_with(&table, &|line| run_as(line, |call| call.standard().exact()));
    }
}

/// The processor rounds the sum of two doubles once, and also a half.
#[test]
fn an_exact_sum_is_rounded_to_the_nearest_double() {
    let [sum, mean] = ["sum(x)", "avg(x)"].map(|call| bound(call, "DOUBLE").unwrap().exact());
    let result = |call: &BoundAggregate, numbers: &[f64]| {
        call.result(
            &state_of(call, &Vec::from_iter(numbers.iter().map(|it| (*it).into()))).unwrap(),
        )
    };
    let half = f64::EPSILON / 2.0;
    let sizes = [0.0, 5e-324, f64::MIN_POSITIVE, half, half * (1.0 + f64::EPSILON), 0.1, 1.0];
    let sizes = sizes.into_iter().chain([1.0 + f64::EPSILON, 3.4e38, f64::MAX, f64::INFINITY]);
    for (a, b) in sizes.clone().flat_map(|a| sizes.clone().map(move |b| (a, b))) {
        assert_eq!(result(&sum, &[a, b]), Ok((a + b).into()), "{a} + {b}");
        assert!(a == b || result(&sum, &[a, -b]) == Ok((a - b).into()), "{a} - {b}");
        assert_eq!(result(&mean, &[a, a, a]), Ok(a.into()));
    }
    assert_eq!(result(&mean, &[1.0, 0.0, 0.0]), Ok((1.0 / 3.0).into()));
    assert_eq!(result(&sum, &[1e100, 1.0, -1e100]), Ok(1.0.into()));
    // Stores hold this shape.
    assert_eq!(
        format!("{:?}", state_of(&sum, &[(-0.75).into()]).unwrap()),
        r#"Struct([Int64(1), Int64(0), Int64(0), Int64(0), Bytes(b"\xff\xfe\xfd")])"#
    );
}

#[test]
fn a_wrapped_number_in_an_old_state_never_returns_to_the_result() {
    let (call, row) = (bound("sum(x * x)", "INT").unwrap(), [Value::Int32(100_000)]);
    let mut state = Value::Int32(100_000_i32.wrapping_pow(2));
    call.undo(&mut state, &row).unwrap();
    without_warning(call.add(&mut state, &row)).unwrap();
    assert!(call.result(&state).unwrap_err().warning().unwrap().contains("RESET QUERY"));
}

#[test]
fn the_mean_of_large_doubles_is_finite() {
    let call = bound("avg(x)", "DOUBLE").unwrap();
    let mean = call.result(&state_of(&call, &[1.5e308.into(), 1.7e308.into()]).unwrap()).unwrap();
    assert!(matches!(mean, Value::Float64(it) if (it / 1.6e308 - 1.0).abs() < 1e-12), "{mean:?}");
}

#[test]
fn a_function_warns_when_it_stops_being_exact() {
    for (call, exact_count, words) in [
        ("collect_list(x)", 1000, LIMIT_WARNING),
        ("collect_set(x)", 2, LIMIT_WARNING),
        ("histogram(CAST(x AS STRING))", 1000, LIMIT_WARNING),
        ("count_distinct(x)", 2047, "COUNT(DISTINCT x)"),
    ] {
        let call = bound(call, "INT").unwrap();
        let mut state = call.init();
        series(0..exact_count).chunks(1).for_each(|row| call.add(&mut state, row).unwrap());
        let other = state_of(&call, &[(-1).into()]).unwrap();
        for outcome in [call.merge(&mut state.clone(), other), call.add(&mut state, &[(-1).into()])]
        {
            assert!(outcome.unwrap_err().warning().unwrap().contains(words), "{call:?}");
        }
    }
}

#[test]
fn a_session_with_too_many_distinct_values_has_no_result() {
    let call = bound("count(DISTINCT x)", "STRING").unwrap();
    let large = ["a", "b", "c"].map(|it| Value::from(it.repeat(200 << 10)));
    assert_eq!(call.result(&state_of(&call, &large[..2]).unwrap()), Ok(Value::Int64(2)));
    let mut state = call.init();
    call.merge(&mut state, state_of(&call, &large).unwrap()).unwrap();
    assert!(call.result(&state).unwrap_err().warning().unwrap().contains("too many values"));
}

#[test]
fn collections() {
    let table = "collect_list(x) | INT | 4; NULL; 4 ==> ARRAY<INTEGER> [4, null, 4]
         collect_set(x) | INT | 4; 4; 5; 6 ==> ARRAY<INTEGER> [4, 5]
         earliest_by_offset(x) | INT | NULL; 4; 5 ==> INTEGER 4
         earliest_by_offset(x, 2, false) | INT | NULL; 4; 5 ==> ARRAY<INTEGER> [null, 4]
         latest_by_offset(x, false) | INT | 4; NULL ==> INTEGER null
         latest_by_offset(x, 2) | INT | 4; 5; 6; NULL ==> ARRAY<INTEGER> [5, 6]
         latest_by_offset(x, x) | INT | 4 ==> refused: must be a constant
         topk(x, 3) | INT | 4; 9; NULL; 1; 9; 5 ==> ARRAY<INTEGER> [9, 9, 5]
         topkdistinct(x, 3) | INT | 4; 9; 1; 9; 5 ==> ARRAY<INTEGER> [9, 5, 4]
         topk(x / 10, x, 2) | INT | 11; 12; 25 ==> ARRAY<STRUCT<`sort_col` INTEGER, `col0` INTEGER>> [Struct{sort_col=2,col0=25}, Struct{sort_col=1,col0=11}]
         topk(x, 0) | INT | 4 ==> refused: between 1 and
         histogram(x) | STRING | 'a'; 'b'; NULL; 'a' ==> MAP<STRING, BIGINT> {a=2, b=1}
         attr(x) | INT | 4; 4 ==> INTEGER 4
         attr(x) | INT | 4; NULL; 4 ==> INTEGER null
         count_distinct(x) | STRING | 'a'; ''; NULL; 'a' ==> BIGINT 2
         count_distinct(x) | MAP<INT, INT> | MAP(1 := 2, 3 := 4); MAP(3 := 4, 1 := 2); MAP(2 := 1) ==> BIGINT 2";
    check_with(table, &run);
}

fn series(range: std::ops::Range<i32>) -> Vec<Value> {
    range.map(Value::Int32).collect()
}

#[test]
fn collections_stop_at_a_thousand_values() {
    for call in ["collect_list(x)", "histogram(CAST(x AS STRING))"] {
        let call = bound(call, "INT").unwrap();
        match call.result(&state_of(&call, &series(0..1001)).unwrap()).unwrap() {
            Value::Array(items) => assert_eq!(items, series(0..1000)),
            Value::Map(entries) => assert_eq!(entries.len(), 1000),
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn a_list_of_large_values_refuses_to_grow() {
    let call = bound("collect_list(x)", "STRING").unwrap();
    let row = [Value::from("x".repeat(6 << 20))];
    let mut state = state_of(&call, &[row[0].clone(), row[0].clone()]).unwrap();
    assert!(call.add(&mut state, &row).unwrap_err().to_string().contains("bytes"));
    assert!(matches!(state, Value::Array(items) if items.len() == 2));
}

#[test]
fn count_distinct_estimates_many_values_in_a_small_state() {
    let call = bound("count_distinct(x)", "INT").unwrap();
    let count = |state: &Value| call.result(state).unwrap().as_i64().unwrap();
    let few = state_of(&call, &series(0..2047)).unwrap();
    assert_eq!(count(&few), 2047);
    let mut many = state_of(&call, &series(1000..20_000)).unwrap();
    call.merge(&mut many, few).unwrap();
    assert!((19_500..20_500).contains(&count(&many)), "{}", count(&many));
    series(0..100_000).chunks(1).for_each(|row| call.add(&mut many, row).unwrap());
    assert!((97_500..102_500).contains(&count(&many)), "{}", count(&many));
    assert!(matches!(many, Value::Bytes(bytes) if bytes.len() == 16 << 10));
}

/// Stores hold these states, so a release must not change them.
#[test]
fn states_keep_their_shapes() {
    let state = |call: &str| {
        let call = bound(call, "INT").unwrap();
        if call.ty() != &SqlType::Integer {
            assert!(call.add(&mut Value::Boolean(true), &[3.into()]).is_err());
        }
        format!("{:?}", state_of(&call, &[3.into()]).unwrap())
    };
    let table = r#"count(x) ==> Int64(1)
         sum(x) ==> Int32(3)
         sum(x * 1000000000) ==> Map([(Int64(1), Int32(0))])
         sum_list(ARRAY[x, 2147483647]) ==> Decimal(2147483650e0)
         count(DISTINCT x) ==> Array([Int32(3)])
         min(x) ==> Int32(3)
         avg(x) ==> Struct([Decimal(3e0), Int64(1)])
         stddev_sample(x) ==> Struct([Float64(1.0), Float64(3.0), Float64(0.0)])
         correlation(x, 2) ==> Struct([Float64(1.0), Float64(3.0), Float64(2.0), Float64(9.0), Float64(4.0), Float64(6.0)])
         latest_by_offset(x) ==> Array([Int32(3)])
         attr(x) ==> Struct([Map([(Int32(3), Int64(1))]), Int64(0)])
         count_distinct(x) ==> Bytes(b"\xb7\x03\x91\xd5\x19u\x1a\x15")
         count_distinct('a longer text') ==> Bytes(b"\x07D\xa5\xe1\x0fZ\xb8\x97")"#;
    check_with(table, &state);
    let sum = state_of(&bound("sum(x)", "INT").unwrap().standard(), &[3.into()]).unwrap();
    assert_eq!(sum, Value::Struct(vec![Value::Int32(3), Value::Int64(1)]));
}
