//! The table of functions, as a program that adds its own functions sees it.

use std::sync::atomic::{AtomicI32, Ordering};

use headwater_formats::Value;
use headwater_sql_expr::{Args, Category, EvalError, Functions, Scalar, bind, bind_table};
use headwater_sql_syntax::SqlType;

use crate::{FUNCTIONS, ROW, check_with, expr, outcome, shown};

fn first(args: Args<'_>) -> Result<Value, EvalError> {
    Ok(args.iter().find(|value| !value.is_null()).cloned().unwrap_or_default())
}

fn own() -> Functions {
    let mut functions = FUNCTIONS.clone();
    for ty in ["T", "DOUBLE", "DECIMAL", "BIGINT", "ARRAY<DOUBLE>", "UNIT", "STRING, [INT]"] {
        functions
            .define("which", Category::Other, "")
            .scalar(&format!("({ty}) -> STRING"), move |_| Ok(ty.into()));
    }
    let mut scalar = |name, signature| {
        functions.define(name, Category::Other, "").scalar(signature, first);
    };
    scalar("WIDE", "(number DOUBLE) -> DOUBLE");
    scalar("EXACT", "(DECIMAL) -> DECIMAL");
    scalar("ANY_OF", "(T?, T?...) -> T");
    scalar("ITEMS", "(ARRAY<T>, T) -> ARRAY<T>");
    scalar("PAIR", "(STRUCT<B T, A BIGINT>) -> STRUCT<B T, A BIGINT>");
    functions.define("BROKEN", Category::Other, "").scalar("(ANY) -> INT", |_| Err("no".into()));
    functions.define("ZERO", Category::Other, "").prepared("(const scale INT) -> ANY", |call| {
        let scale = call.constant(0).and_then(Value::as_i64).filter(|s| *s > 0).ok_or("too low")?;
        call.returns(SqlType::Decimal { precision: 9, scale: scale as u32 });
        Ok(Scalar::new(|args| Ok(headwater_formats::Decimal::new(0, args.int(0)?)?.into())))
    });
    functions.define("FRAIL", Category::Other, "").scalar("(INT) -> INT", |_| panic!("a bug"));
    functions
}

#[test]
fn a_call_takes_the_signature_with_the_least_widening() {
    let functions = own();
    functions.check().unwrap();
    let table = "which(miles) ==> STRING BIGINT
         which(fare) ==> STRING DECIMAL
         which(seats) ==> STRING T
         which(city) ==> STRING STRING, [INT]
         which(city, 1) ==> STRING STRING, [INT]
         which(city, miles) ==> refused: WHICH does not take (STRING, BIGINT). Expected WHICH(T)
         wide(seats) ==> DOUBLE 7.0
         frail(seats) ==> failed: FRAIL: the function panicked
         frail(1) ==> failed: FRAIL: the function panicked
         wide(no_int) ==> DOUBLE null
         wide(NULL) ==> DOUBLE null
         exact(seats) ==> DECIMAL(10, 0) 7
         any_of(NULL, no_int, no_int, seats, fare) ==> DECIMAL(12, 2) 7.00
         any_of(seats, city) ==> refused: does not take
         any_of() ==> refused: does not take ()
         any_of(NULL) ==> refused: do not give it a type
         items(stops, speed) ==> ARRAY<DOUBLE> [3.0, 1.0, 2.0]
         pair(STRUCT(a := 1, b := city)) ==> STRUCT<`B` STRING, `A` BIGINT> Struct{B=Bremen,A=1}
         zero(1 + 1) ==> DECIMAL(9, 2) 0.00
         zero(0) ==> refused: ZERO: too low
         zero(seats) ==> refused: must be a constant
         any_of(broken(seats), 5) ==> INTEGER 5
         wide(broken(seats)) ==> failed: BROKEN: no
         any_of(seats / 0, 5) ==> failed: division by zero
         ARRAY[1, broken(1)] ==> ARRAY<INTEGER> [1, null]
         MAP(1 := broken(1), 2 := 2)[2] ==> INTEGER 2
         whitch(1) ==> refused: Did you mean WHICH?
         sum(seats) ==> refused: GROUP BY
         explode(stops) ==> refused: table function";
    check_with(table, &|text| outcome(&functions, text));
}

#[test]
fn a_failure_reaches_the_log_unless_a_function_handles_it() {
    let functions = own();
    let run = |text| bind(&expr(text), &ROW.0, &functions).unwrap().eval_or_null(&[]);
    let error = Some(EvalError::new("BROKEN: no"));
    assert_eq!(run("STRUCT(a := broken(1))"), (Value::Struct(vec![Value::Null]), error.clone()));
    assert_eq!(run("broken(1)"), (Value::Null, error));
    assert_eq!(run("any_of(broken(1), 2)"), (2.into(), None));
}

#[test]
fn a_volatile_function_runs_for_each_row() {
    let (mut functions, calls) = (FUNCTIONS.clone(), AtomicI32::new(0));
    functions
        .define("NEXT_ID", Category::Other, "")
        .scalar("() -> INT", move |_| Ok(calls.fetch_add(1, Ordering::Relaxed).into()))
        .volatile();
    let bound = bind(&expr("next_id() + 1"), &ROW.0, &functions).unwrap();
    assert_eq!([bound.eval(&[]), bound.eval(&[])], [Ok(1.into()), Ok(2.into())]);
}

#[test]
fn a_wrong_definition_is_reported() {
    let define = |signature: &str| {
        let mut functions = FUNCTIONS.clone();
        functions.define("MINE", Category::Other, "").scalar(signature, first);
        match functions.check() {
            Ok(()) => functions.get("mine").unwrap().signatures().next().unwrap().to_string(),
            Err(error) => format!("refused: {error}"),
        }
    };
    let table =
        "(a INT?,[const b MAP<K,DECIMAL(4,1)>])->K ==> (a INT, [b MAP<K, DECIMAL(4, 1)>]) -> K
         (INT..., DATE) -> BYTES ==> (INT..., DATE) -> BYTES
         (NUMBER) -> INT ==> refused: a type in place of \"NUMBER\"
         (INT ==> refused: MINE is wrong
         (INT) ==> refused: needs ->
         (INT) -> INT INT ==> refused: an end
         (MAP<INT>) -> INT ==> refused: two for MAP
         (DECIMAL(1, 2)) -> INT ==> refused: a precision
         ([INT], INT) -> INT ==> refused: at the end";
    check_with(table, &define);

    let mut functions = FUNCTIONS.clone();
    functions.define("SUM", Category::Other, "").scalar("(STRING) -> STRING", first);
    assert!(functions.check().unwrap_err().message.contains("AGGREGATE and SCALAR"));
}

#[test]
fn table_functions_give_rows() {
    let rows = |text: &str| match bind_table(&expr(text), &ROW.0, &FUNCTIONS) {
        Err(error) => format!("refused: {error}"),
        Ok(bound) => match bound.eval(&ROW.1) {
            Ok(rows) => shown(&Value::Array(rows), &SqlType::array(bound.ty().clone())),
            Err(error) => format!("failed: {error}"),
        },
    };
    let table = "explode(gaps) ==> ARRAY<INTEGER> [3, null]
         explode(no_stops) ==> ARRAY<INTEGER> []
         cube_explode(ARRAY[1, NULL, 2]) ==> ARRAY<ARRAY<INTEGER>> [[null, null, null], [null, null, 2], [1, null, null], [1, null, 2]]
         cube_explode(generate_series(1, 64)) ==> failed: more than
         explode(crew) ==> refused: does not take
         count(seats) ==> refused: a table function";
    check_with(table, &rows);
}

#[test]
fn md5_hashes_texts_unless_a_program_has_its_own() {
    crate::check(
        "MD5(NULL) ==> STRING null
         MD5('Köln') ==> STRING 2fc01bde301ce78776bfd009c2edc542
         MD5(LPAD('', 0, 'abc')) ==> STRING d41d8cd98f00b204e9800998ecf8427e
         MD5(LPAD('', 55, 'abc')) ==> STRING b229ce3e9155c1262b8110f9ac78dc62
         MD5(LPAD('', 56, 'abc')) ==> STRING c136138d8f1ce2350527a24d0db231ae
         MD5(LPAD('', 64, 'abc')) ==> STRING efefeedae197ed614b582e1490f9e33e
         MD5(LPAD('', 200, 'abc')) ==> STRING e4cb2d9659bb46833acbb166bc90a4ca",
    );
    let mut functions = FUNCTIONS.clone();
    functions.define("md5", Category::Other, "").scalar("(STRING) -> STRING", first);
    functions.define("md5", Category::Other, "").scalar("(INT) -> INT", first);
    assert_eq!(outcome(&functions, "MD5('own')"), "STRING own");
}
