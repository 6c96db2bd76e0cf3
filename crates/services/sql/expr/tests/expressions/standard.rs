//! The standard's spellings, with the results that PostgreSQL documents.

use crate::{check, check_standard};

#[test]
fn a_comparison_with_null_is_unknown() {
    check_standard(
        "no_int = 1 ==> BOOLEAN null
         NOT (seats <> no_int) ==> BOOLEAN null
         no_int IS DISTINCT FROM 1 ==> BOOLEAN true
         no_int < 1 AND seats = 7 ==> BOOLEAN null
         no_int < 1 AND seats = 8 ==> BOOLEAN false
         no_int < 1 OR seats = 7 ==> BOOLEAN true
         no_int < 1 OR seats = 8 ==> BOOLEAN null
         no_int NOT IN (1, 2) ==> BOOLEAN null
         seats NOT IN (1, 2) ==> BOOLEAN true
         seats NOT IN (1, NULL) ==> BOOLEAN null
         seats NOT IN (no_int, miles) ==> BOOLEAN null
         seats IN (NULL, 7) ==> BOOLEAN true
         seats IN (no_int, seats) ==> BOOLEAN true
         no_int NOT BETWEEN 1 AND 2 ==> BOOLEAN null
         seats BETWEEN no_int AND 8 ==> BOOLEAN null
         seats BETWEEN no_int AND 6 ==> BOOLEAN false
         seats BETWEEN 6 AND no_int ==> BOOLEAN null
         seats BETWEEN 8 AND no_int ==> BOOLEAN false
         no_text NOT LIKE 'a%' ==> BOOLEAN null
         CASE WHEN NOT no_int = 1 THEN 1 ELSE 2 END ==> INTEGER 2
         CASE no_int WHEN no_int THEN 1 ELSE 2 END ==> INTEGER 2
         FILTER(gaps, x => NOT x = 1) ==> ARRAY<INTEGER> [3]",
    );
}

#[test]
fn functions_have_their_standard_names() {
    check(
        "LOWER(city) || UPPER('köln') ==> STRING bremenKÖLN
         LENGTH('Köln') ==> INTEGER 4
         MOD(-seats, 4) ==> INTEGER -3
         MOD(miles, seats) ==> BIGINT 2
         MOD(fare, 4) ==> DECIMAL(5, 2) 0.50
         MOD(no_int, 2) ==> INTEGER null
         MOD(seats, 0) ==> failed: division by zero
         ABS(DISTINCT seats) ==> refused: Only an aggregate takes DISTINCT
         ABS(seats) FILTER (WHERE true) ==> refused: Only an aggregate takes FILTER",
    );
}

#[test]
fn extract_gives_the_fields_of_a_time() {
    check(
        "EXTRACT(YEAR FROM left_at) * 100 + EXTRACT(MONTH FROM left_on) ==> INTEGER 203103
         EXTRACT(QUARTER FROM left_at) ==> INTEGER 1
         EXTRACT(DAY FROM left_at) ==> INTEGER 4
         EXTRACT(DOY FROM left_at) ==> INTEGER 63
         EXTRACT(DOW FROM DATE '2001-02-18') ==> INTEGER 0
         EXTRACT(ISODOW FROM DATE '2001-02-18') ==> INTEGER 7
         EXTRACT(WEEK FROM DATE '2006-01-01') ==> INTEGER 52
         EXTRACT(ISOYEAR FROM DATE '2006-01-01') ==> INTEGER 2005
         EXTRACT(HOUR FROM TIMESTAMP '1969-12-31 23:59:59.5') ==> INTEGER 23
         EXTRACT(MINUTE FROM TIME '17:12:28.5') ==> INTEGER 12
         EXTRACT(SECOND FROM left_at) ==> DOUBLE 7.089
         EXTRACT(MILLISECONDS FROM left_at) ==> INTEGER 7089
         EXTRACT(EPOCH FROM DATE '1969-12-31') ==> DOUBLE -86400.0
         EXTRACT(YEAR FROM TIME '17:12') ==> refused: must be HOUR
         EXTRACT(YEAR FROM miles) ==> refused: does not take
         EXTRACT(YEAR FROM FROM_UNIXTIME(miles * 400000)) ==> failed: 9999",
    );
}

#[test]
fn date_trunc_gives_the_start_of_a_unit() {
    check(
        "DATE_TRUNC('year', left_at) ==> TIMESTAMP 2031-01-01T00:00:00.000
         DATE_TRUNC('Quarter', DATE '2031-12-31') ==> TIMESTAMP 2031-10-01T00:00:00.000
         DATE_TRUNC('month', left_at) ==> TIMESTAMP 2031-03-01T00:00:00.000
         DATE_TRUNC('week', DATE '2001-02-18') ==> TIMESTAMP 2001-02-12T00:00:00.000
         DATE_TRUNC('day', TIMESTAMP '1969-12-31 23:59') ==> TIMESTAMP 1969-12-31T00:00:00.000
         DATE_TRUNC('hour', left_at) ==> TIMESTAMP 2031-03-04T05:00:00.000
         DATE_TRUNC('second', left_at) ==> TIMESTAMP 2031-03-04T05:06:07.000
         DATE_TRUNC('moon', left_at) ==> refused: the unit must be
         DATE_TRUNC(city, left_at) ==> refused: must be a constant",
    );
}

#[test]
fn an_interval_moves_a_time() {
    check(
        "left_at + INTERVAL '1 day 2 hours' ==> TIMESTAMP 2031-03-05T07:06:07.089
         INTERVAL '1' HOUR + left_on ==> TIMESTAMP 2031-03-04T01:00:00.000
         left_on - seats * INTERVAL '1 day' ==> TIMESTAMP 2031-02-25T00:00:00.000
         left_on + -INTERVAL '1 year' ==> TIMESTAMP 2030-03-04T00:00:00.000
         DATE '2032-01-31' + INTERVAL '1 month 1 day' ==> TIMESTAMP 2032-03-01T00:00:00.000
         TIMESTAMP '1969-03-31 10:00' - INTERVAL '1 month' ==> TIMESTAMP 1969-02-28T10:00:00.000
         TIME '01:00' - INTERVAL '2 hours' ==> TIME 23:00:00
         left_on + no_int * INTERVAL '1 day' ==> TIMESTAMP null
         rowtime + INTERVAL '1 day' ==> refused: a TIMESTAMP
         left_on + speed * INTERVAL '1 day' ==> refused: an integer
         INTERVAL '1 day' - left_on ==> refused: added to a time",
    );
}

#[test]
fn numbers_round_and_divide_as_in_postgresql() {
    check_standard(
        "ROUND(-2.5) ==> DECIMAL(1, 0) -3
         ROUND(-0.125, 2) ==> DECIMAL(4, 3) -0.130
         ROUND(speed) ==> BIGINT 2
         CEILING(-fare) ==> DECIMAL(5, 2) -12.00
         FLOOR(-fare) ==> DECIMAL(5, 2) -13.00
         CAST(-fare AS INT) ==> INTEGER -13
         CAST(9.5 AS BIGINT) ==> BIGINT 10
         CAST(speed AS INT) * 10 + CAST(speed + 1 AS INT) ==> INTEGER 24
         speed / 0 ==> failed: division by zero
         speed % 0 ==> failed: division by zero",
    );
}

#[test]
fn texts_have_the_functions_of_postgresql() {
    check(
        "CHAR_LENGTH('josé') ==> INTEGER 4
         STRPOS('höher', 'he') * 10 + STRPOS(city, 'x') ==> INTEGER 30
         SUBSTR('alphabet', 3) || SUBSTR('alphabet', 3, 2) ==> STRING phabetph
         SUBSTR('äbc', -1, 3) || SUBSTR('abc', 9) ==> STRING ä
         SUBSTR(city, 1, -1) ==> failed: negative
         LTRIM('zzzytest', 'xyz') || RTRIM(' b  ') || BTRIM('xyxtrimyyx', 'xyz') ==> STRING test btrim
         SPLIT_PART('abc~@~def~@~ghi', '~@~', 2) || SPLIT_PART('a,b', ',', -2) ==> STRING defa
         SPLIT_PART('a,b', ',', 3) || SPLIT_PART('a,b', '', 1) ==> STRING a,b",
    );
}
