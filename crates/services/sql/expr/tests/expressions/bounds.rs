//! Expressions that would take too much time, memory or stack.

use headwater_sql_syntax::DEPTH_MAX;

use crate::check;

/// Wraps `core` in `levels` copies of `pattern`, in which `@` stands for the inside.
fn nested(pattern: &str, core: &str, levels: usize) -> String {
    (0..levels).fold(core.to_owned(), |inner, _| pattern.replace('@', &inner))
}

#[test]
fn the_deepest_expressions_fit_the_stack() {
    let levels = DEPTH_MAX - 2;
    for (pattern, levels) in [
        ("@ + 0", levels),
        ("ABS(@)", levels),
        ("CASE seats WHEN 7 THEN @ END", levels),
        ("REDUCE(ARRAY[1], 0, (s, x) => @)", levels / 2 - 1),
    ] {
        check(&format!("{} ==> INTEGER 7", nested(pattern, "seats", levels)));
    }
}

#[test]
fn long_lists_are_fine() {
    check(&format!("{} seats = 7 ==> BOOLEAN true", "seats = 0 OR ".repeat(5000)));
    check(&format!("seats IN ({} 7) ==> BOOLEAN true", "1, ".repeat(5000)));
}

#[test]
fn growth_ends_with_an_error() {
    let text = nested("TRANSFORM(@, x => x + x)", "ARRAY[city]", 40);
    check(&format!("{text} ==> failed: more than 16777216 bytes"));
    let text = nested("TRANSFORM(@, x => STRUCT(a := x, b := x))", "stops", 40);
    check(&format!("{text} ==> refused: too large"));
    let text = nested("@ * CAST(fare AS DECIMAL(300, 2))", "fare", 4);
    check(&format!("{text} ==> refused: more than 1000 digits"));
    check("seats IN ('1e19999') ==> refused: fits INTEGER");
}

#[test]
fn nested_lambdas_run_out_of_work() {
    let large = format!("ARRAY['{}', city][1]", "x".repeat(100_000));
    let text = nested("REDUCE(stops, '', (s, x) => @)", &large, 30);
    check(&format!("IFNULL({text}, 'hidden') ==> failed: too much work"));
}
