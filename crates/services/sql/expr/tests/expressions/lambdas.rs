//! `TRANSFORM`, `FILTER` and `REDUCE`.

use crate::check;

#[test]
fn lambdas_see_their_parameters_and_the_row() {
    check(
        "TRANSFORM(stops, x => x * speed) ==> ARRAY<DOUBLE> [7.5, 2.5, 5.0]
         TRANSFORM(stops, seats => seats) ==> ARRAY<INTEGER> [3, 1, 2]
         TRANSFORM(stops, x => FILTER(stops, y => y < x)) ==> ARRAY<ARRAY<INTEGER>> [[1, 2], [], [1]]
         TRANSFORM(crew, (k, v) => v, (k, v) => k + '!') ==> MAP<INTEGER, STRING> {1=cook!, 2=pilot!}
         FILTER(crew, (k, v) => v > 1) ==> MAP<STRING, INTEGER> {pilot=2}
         REDUCE(stops, miles, (sum, x) => sum + x) ==> BIGINT 5000000006
         REDUCE(stops, fare, (sum, x) => sum + x) ==> DECIMAL(5, 2) 18.50
         REDUCE(crew, '', (all_, k, v) => all_ + k) ==> STRING cookpilot",
    );
}

#[test]
fn lambdas_and_null() {
    check(
        "TRANSFORM(no_stops, x => 1) ==> ARRAY<INTEGER> null
         FILTER(gaps, x => x < 9) ==> ARRAY<INTEGER> [3]
         REDUCE(no_stops, 4, (sum, x) => 0) ==> INTEGER 4
         REDUCE(stops, no_int, (sum, x) => x) ==> INTEGER null
         TRANSFORM(gaps, x => x + 1) ==> failed: NULL
         TRANSFORM(crew, (k, v) => 'same', (k, v) => v) ==> failed: the same key",
    );
}

#[test]
fn wrong_lambdas_are_refused() {
    check(
        "TRANSFORM(stops, (a, b) => a) ==> refused: 1 parameter
         TRANSFORM(stops, 1) ==> refused: Expected a lambda
         TRANSFORM(crew, (k, v) => v) ==> refused: Expected TRANSFORM(array ARRAY<T>, item (T) => U)
         TRANSFORM(city, x => x) ==> refused: an ARRAY or a MAP
         TRANSFORM(stops, x => NULL) ==> refused: needs a type
         FILTER(stops, x => x) ==> refused: BOOLEAN
         REDUCE(stops, 0, (sum, x) => sum + speed) ==> refused: initial value's type
         ABS(x => x) ==> refused: Only TRANSFORM",
    );
}
