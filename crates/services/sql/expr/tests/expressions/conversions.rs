//! `CAST`, inserted values and the keys of pull queries.

use headwater_sql_expr::{constant_as, key_as};

use crate::{FUNCTIONS, check, check_with, expr, shown, ty};

#[test]
fn numbers_convert_as_in_java() {
    check(
        "CAST(-2.9e0 AS INT) ==> INTEGER -2
         CAST(-fare AS BIGINT) ==> BIGINT -12
         CAST(-fare AS DECIMAL(2, 0)) ==> DECIMAL(2, 0) -13
         CAST(1.005e0 AS DECIMAL(3, 2)) ==> DECIMAL(3, 2) 1.01
         CAST(0 AS DECIMAL(2, 2)) ==> DECIMAL(2, 2) 0.00
         CAST(9.96 AS DECIMAL(2, 1)) ==> failed: too large
         CAST(speed / 0 AS DECIMAL(2, 1)) ==> failed: infinity
         CAST(0.1234567890123456789012 AS DOUBLE) ==> DOUBLE 0.12345678901234568
         CAST(true AS INT) ==> refused: BOOLEAN to INTEGER",
    );
}

#[test]
fn values_become_text_and_back() {
    check(
        "CAST(ARRAY[1e7, 9999999e0, 1e-3, 1.25e-4, -0e0] AS STRING) ==> STRING [1.0E7, 9999999.0, 0.001, 1.25E-4, -0.0]
         CAST(ship AS STRING) ==> STRING Struct{NAME=Elbe}
         CAST(no_int AS STRING) IS NULL ==> BOOLEAN true
         CAST(' 12 ' AS INT) ==> INTEGER 12
         CAST('1.5' AS INT) ==> failed: INTEGER
         CAST('2e2' AS DECIMAL(4, 1)) ==> DECIMAL(4, 1) 200.0
         CAST(ARRAY['Yes', 't', 'no', 'maybe', ''] AS ARRAY<BOOLEAN>) ==> ARRAY<BOOLEAN> [true, true, false, false, false]
         CAST(crew AS MAP<STRING, DOUBLE>) ==> MAP<STRING, DOUBLE> {cook=1.0, pilot=2.0}
         CAST(MAP(1.1 := 1, 1.2 := 2) AS MAP<INT, INT>) ==> MAP<INTEGER, INTEGER> {1=2}
         CAST(ship AS STRUCT<AGE INT, NAME STRING>)->name ==> STRING Elbe
         CAST(city AS ARRAY<STRING>) ==> refused: cannot convert
         CAST(city AS BYTES) ==> refused: cannot convert",
    );
}

#[test]
fn times_convert_in_utc() {
    check(
        "CAST(left_at AS TIME) ==> TIME 05:06:07.089
         CAST(left_on AS TIMESTAMP) ==> TIMESTAMP 2031-03-04T00:00:00.000
         CAST(CAST('1969-12-31T23:59' AS TIMESTAMP) AS DATE) ==> DATE 1969-12-31
         CAST('2031-03-04 05:06:07.5-0130' AS TIMESTAMP) ==> TIMESTAMP 2031-03-04T06:36:07.500
         CAST('2031-03-04T05:06:07.123456Z' AS TIMESTAMP) ==> TIMESTAMP 2031-03-04T05:06:07.123
         CAST('2031-03-04T24:00' AS TIMESTAMP) ==> TIMESTAMP 2031-03-05T00:00:00.000
         CAST('2031-03-04T24:01' AS TIMESTAMP) ==> failed: not a timestamp
         CAST('9999-12-31' AS DATE) ==> DATE 9999-12-31
         CAST('2031-03' AS DATE) ==> DATE 2031-03-01
         CAST('23:59' AS TIME) ==> TIME 23:59:00
         CAST('2031-02-29' AS DATE) ==> failed: not a date
         CAST('24:00' AS TIME) ==> failed: not a time
         CAST('2031-03-04T05+1ü' AS TIMESTAMP) ==> failed: not a timestamp
         CAST(left_on AS TIME) ==> refused: cannot convert",
    );
}

#[test]
fn an_inserted_value_must_fit_its_column() {
    let insert = |line: &str| {
        let (text, column) = line.split_once(" INTO ").unwrap();
        constant_as(&expr(text), &ty(column), &FUNCTIONS)
            .map_or_else(|error| format!("refused: {error}"), |value| shown(&value, &ty(column)))
    };
    let table = "1 + 1 INTO DECIMAL(3, 1) ==> DECIMAL(3, 1) 2.0
         0.1 INTO DOUBLE ==> DOUBLE 0.1
         NULL INTO DATE ==> DATE null
         'aGk=' INTO BYTES ==> BYTES aGk=
         MAP('a' := ARRAY['12:30']) INTO MAP<STRING, ARRAY<TIME>> ==> MAP<STRING, ARRAY<TIME>> {a=[12:30:00]}
         STRUCT(b := 1) INTO STRUCT<A INT, B DOUBLE> ==> STRUCT<`A` INTEGER, `B` DOUBLE> Struct{B=1.0}
         STRUCT(cuont := 1, a := 2) INTO STRUCT<A INT, COUNT INT> ==> refused: no field CUONT; the nearest name is COUNT
         1.25 INTO DECIMAL(3, 1) ==> refused: decimal places
         100 INTO DECIMAL(3, 1) ==> refused: too large
         5000000000 INTO INT ==> refused: its type is BIGINT
         '1' INTO INT ==> refused: its type is STRING
         '?' INTO BYTES ==> refused: Base64
         ARRAY[PARSE_DATE('x', 'yyyy')] INTO ARRAY<DATE> ==> refused: PARSE_DATE
         1 / 0 INTO INT ==> refused: division by zero
         seats INTO INT ==> refused: no column SEATS";
    check_with(table, &insert);
}

#[test]
fn a_key_is_the_value_that_equals_the_constant() {
    let key = |line: &str| {
        let (text, column) = line.split_once(" FOR ").unwrap();
        match key_as(&expr(text), &ty(column), &FUNCTIONS) {
            Ok(key) => key.map_or("none".to_owned(), |key| shown(&key, &ty(column))),
            Err(error) => format!("refused: {error}"),
        }
    };
    let table = "2.0 FOR INT ==> INTEGER 2
         2.5 FOR INT ==> none
         4294967298 FOR INT ==> none
         2 FOR DECIMAL(3, 2) ==> DECIMAL(3, 2) 2.00
         20 FOR DECIMAL(3, 2) ==> none
         NULL FOR INT ==> none
         '2031-03-04' FOR DATE ==> DATE 2031-03-04
         ARRAY[1] FOR ARRAY<DOUBLE> ==> ARRAY<DOUBLE> [1.0]
         '2' FOR INT ==> refused: not comparable";
    check_with(table, &key);
}
