//! Operators, constructors and `CASE`.

use headwater_sql_expr::{bind, bind_condition};

use crate::{FUNCTIONS, ROW, check, expr};

#[test]
fn arithmetic_widens_as_java_does() {
    check(
        "seats / 2 ==> INTEGER 3
         -seats % 4 ==> INTEGER -3
         seats + miles ==> BIGINT 5000000007
         seats * speed ==> DOUBLE 17.5
         fare - speed ==> DOUBLE 10.0
         -9223372036854775808 % (6 - seats) ==> BIGINT 0
         seats / 0 ==> failed: division by zero
         speed / 0 ==> DOUBLE Infinity
         no_int + 1 ==> INTEGER null
         city + '!' ==> STRING Bremen!
         city + no_text ==> STRING null
         city - 'n' ==> refused: STRING and STRING
         seats + city ==> refused: line 1, column 7
         seats + NULL ==> refused: needs a type
         -city ==> refused: a number",
    );
}

#[test]
fn decimals_keep_all_digits() {
    check(
        "0.004 ==> DECIMAL(4, 3) 0.004
         -fare ==> DECIMAL(5, 2) -12.50
         fare + 0.125 ==> DECIMAL(7, 3) 12.625
         fare - seats ==> DECIMAL(13, 2) 5.50
         fare * 1.5 ==> DECIMAL(8, 3) 18.750
         fare / 0.8 ==> DECIMAL(10, 6) 15.625000
         fare / 3.0 ==> failed: more than 6 decimal places
         fare / 0.0 ==> failed: division by zero
         fare % 0.0 ==> failed: division by zero
         -fare % 4.0 ==> DECIMAL(3, 2) -0.50
         99999999999999999999.5 * 100000000000000000000. ==> DECIMAL(43, 1) 9999999999999999999950000000000000000000.0
         170141183460469231731687303715884105727. + 0.5 ==> DECIMAL(41, 1) 170141183460469231731687303715884105727.5
         170141183460469231731687303715884105727. > 0.5 ==> BOOLEAN true",
    );
}

#[test]
fn comparisons_cross_types_and_are_false_for_null() {
    check(
        "seats = 7.00 ==> BOOLEAN true
         fare > seats AND fare < miles AND fare > speed ==> BOOLEAN true
         9007199254740993 > 9007199254740992.5 ==> BOOLEAN true
         no_int = no_int OR no_int <> 1 OR no_int < 1 ==> BOOLEAN false
         no_int IS DISTINCT FROM 1 ==> BOOLEAN true
         no_int IS NOT DISTINCT FROM NULL ==> BOOLEAN true
         0e0 / 0 > 1 OR 0e0 / 0 = 0e0 / 0 ==> BOOLEAN false
         -0e0 = 0e0 ==> BOOLEAN true
         crew = MAP('pilot' := 2.0, 'cook' := 1) ==> BOOLEAN true
         left_on < left_at AND left_at < due AND left_on = '2031-03-04' ==> BOOLEAN true
         seats BETWEEN 7 AND fare ==> BOOLEAN true
         seats NOT BETWEEN no_int AND 9 ==> BOOLEAN true
         rowtime = '1970-01-01T03+02:00' ==> BOOLEAN true
         rowtime BETWEEN '1970' AND '1970-01-01T01' AND rowtime IN ('1970-01-01T01') ==> BOOLEAN true
         rowtime > 'noon' ==> refused: not a timestamp
         left_on = 'soon' ==> refused: not a date
         miles > '1970' ==> refused: not comparable
         seats = NULL ==> refused: IS [NOT] NULL
         FALSE < TRUE ==> BOOLEAN true
         stops < stops ==> refused: no order",
    );
}

#[test]
fn logic_has_three_values_and_stops_early() {
    check(
        "no_flag AND false ==> BOOLEAN false
         no_flag AND true ==> BOOLEAN null
         no_flag OR true ==> BOOLEAN true
         NOT no_flag ==> BOOLEAN null
         seats = 7 OR seats / 0 = 1 ==> BOOLEAN true
         seats AND true ==> refused: Expected BOOLEAN",
    );
    let condition = |text| bind_condition(&expr(text), &ROW.0, &FUNCTIONS);
    assert_eq!(condition("no_flag").unwrap().test(&ROW.1), Ok(false));
    assert_eq!(condition("seats > 1").unwrap().test(&ROW.1), Ok(true));
    assert!(condition("seats").is_err());
}

#[test]
fn constants_in_a_list_adapt_to_the_tested_value() {
    check(
        "seats IN (9, 8, '7.0', 1) ==> BOOLEAN true
         seats IN (1, miles - 4999999993) ==> BOOLEAN true
         no_int IN (NULL, no_int) ==> BOOLEAN false
         seats NOT IN (NULL, 1) ==> BOOLEAN true
         '1.50' IN (1.5, true) ==> BOOLEAN false
         false IN ('N') ==> BOOLEAN true
         left_on IN ('2031-03-04') ==> BOOLEAN true
         gaps IN (ARRAY['3', NULL]) ==> BOOLEAN true
         ship IN (STRUCT(name := 'Elbe')) ==> BOOLEAN true
         seats IN ('seven') ==> refused: fits INTEGER
         seats IN (city) ==> refused: fits INTEGER",
    );
}

#[test]
fn like_matches_the_whole_text() {
    check(
        "city LIKE 'B%e_' ==> BOOLEAN true
         city LIKE '%em' ==> BOOLEAN false
         city LIKE 'Bremen_' ==> BOOLEAN false
         city LIKE 'b%' ==> BOOLEAN false
         'aXaXb' LIKE '%aXb%%' ==> BOOLEAN true
         'Köln' LIKE 'K_ln' ==> BOOLEAN true
         '' LIKE '%' ==> BOOLEAN true
         'a.c' LIKE '.*' ==> BOOLEAN false
         '5%#' LIKE '_#%##' ESCAPE '#' ==> BOOLEAN true
         '55' LIKE '_#%' ESCAPE '#' ==> BOOLEAN false
         no_text NOT LIKE 'a' ==> BOOLEAN null
         seats LIKE 'a' ==> refused: Expected STRING",
    );
}

#[test]
fn case_computes_only_the_chosen_branch() {
    check(
        "CASE WHEN no_flag THEN 1 / 0 WHEN seats > 1 THEN seats ELSE miles END ==> BIGINT 7
         CASE WHEN seats < 1 THEN 'few' END ==> STRING null
         CASE seats WHEN 1 THEN NULL WHEN 7.0 THEN 'full' END ==> STRING full
         CASE no_int WHEN NULL THEN 1 ELSE 2 END ==> INTEGER 2
         CASE WHEN true THEN 1 ELSE '2' END ==> refused: a result of type INTEGER
         CASE WHEN true THEN NULL END ==> refused: has a type
         CASE WHEN 1 THEN 1 END ==> refused: Expected BOOLEAN",
    );
}

#[test]
fn constructors_and_their_parts() {
    check(
        "ARRAY[NULL, seats, '1.5'] ==> ARRAY<DECIMAL(11, 1)> [null, 7.0, 1.5]
         ARRAY[STRUCT(a := seats), STRUCT(b := city)][2]->b ==> STRING Bremen
         MAP(city := 1, 'Kiel' := 2, 'Bremen' := 3) ==> MAP<STRING, INTEGER> {Kiel=2, Bremen=3}
         ARRAY[stops[1], stops[-1], stops[0], stops[4], stops[-4], stops[no_int]] ==> ARRAY<INTEGER> [3, 2, null, null, null, null]
         stops[-9223372036854775808] ==> INTEGER null
         ARRAY[crew['pilot'], crew['cat'], no_stops[1], ship->tons] ==> ARRAY<INTEGER> [2, null, null, null]
         ARRAY[] ==> refused: needs an item
         MAP('a' := NULL) ==> refused: needs a value
         STRUCT(a := NULL) ==> refused: needs a type
         stops['a'] ==> refused: an INTEGER
         crew[1] ==> refused: a key of type STRING
         city[1] ==> refused: an ARRAY or a MAP
         city->a ==> refused: a STRUCT
         ship->nome ==> refused: Did you mean NAME?
         seets ==> refused: Did you mean SEATS?",
    );
}

#[test]
fn the_binder_computes_constants_ahead() {
    let bound = |text| bind(&expr(text), &ROW.0, &FUNCTIONS).unwrap();
    assert_eq!(bound("ARRAY[1, 2 * 3][2] + 1").as_constant(), Some(&7.into()));
    assert_eq!(bound("seats * 0").as_constant(), None);
    assert_eq!(bound("miles").as_column(), Some(1));
    assert_eq!(bound("NULL").ty(), None);
}
