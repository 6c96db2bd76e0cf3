//! Each bound holds at its edge, just above it and far above it.

use headwater_sql_syntax::{
    DEPTH_MAX, ExprKind, STATEMENT_BYTES_MAX, Statement, Types, Variables, parse_expr,
    parse_statement, parse_type, split,
};

use crate::expr;

/// Half of a thread's default stack. The callers keep the other half.
const STACK_BYTES: usize = 1 << 20;

fn on_a_small_stack(work: fn()) {
    std::thread::Builder::new().stack_size(STACK_BYTES).spawn(work).unwrap().join().unwrap();
}

fn nested(before: &str, inner: &str, after: &str, times: usize) -> String {
    format!("{}{inner}{}", before.repeat(times), after.repeat(times))
}

#[test]
fn deep_expressions_are_refused_before_the_stack_ends() {
    on_a_small_stack(|| {
        for (before, after) in [
            ("f(", ")"),
            ("", " + 1"),
            ("", "->b"),
            ("", " IS NULL"),
            ("- ", ""),
            ("NOT ", ""),
            ("a AND (", ")"),
            ("a IN ((", "))"),
            ("CAST(", " AS INT)"),
            ("a[", "]"),
            ("MAP(1 := ", ")"),
            ("STRUCT(a := ", ")"),
            ("CASE WHEN a THEN ", " END"),
        ] {
            let deepest = expr(&nested(before, "a", after, DEPTH_MAX - 1));
            assert_eq!(expr(&deepest.to_string()), deepest.clone());
            for times in [DEPTH_MAX, 10_000] {
                let error =
                    parse_expr(&nested(before, "a", after, times), &Types::new()).unwrap_err();
                assert!(error.message.contains("at most 100 levels"), "{before}: {error}");
            }
        }
        let cast = |levels| format!("CAST(a AS {})", nested("STRUCT<a ", "INT", ">", levels));
        assert!(parse_expr(&cast(DEPTH_MAX - 2), &Types::new()).is_ok());
        assert!(parse_expr(&nested("f(", &cast(60), ")", 60), &Types::new()).is_err());
        assert!(parse_expr(&nested("", &cast(60), " + 1", 60), &Types::new()).is_err());
        assert_eq!(expr(&nested("(", "a", ")", DEPTH_MAX)), expr("a"));
        for (before, after) in [("(", ")"), ("f(x => ", ")")] {
            assert!(parse_expr(&nested(before, "a", after, 10_000), &Types::new()).is_err());
        }
    });
}

#[test]
fn long_chains_of_logic_stay_flat() {
    let ExprKind::Or(terms) = expr(&["a = 1 AND b = 2"; 2_000].join(" OR ")).kind else { panic!() };
    assert_eq!(terms.len(), 2_000);
}

#[test]
fn named_types_cannot_grow_without_end() {
    let mut types = Types::new();
    types.insert(
        "T".to_owned(),
        parse_type(&nested("ARRAY<", "INT", ">", DEPTH_MAX - 1), &types).unwrap(),
    );
    assert!(parse_type("t", &types).is_ok());
    for text in
        ["ARRAY<t>".to_owned(), nested("ARRAY<", "INT", ">", DEPTH_MAX), "ARRAY<".repeat(10_000)]
    {
        assert!(parse_type(&text, &types).unwrap_err().message.contains("at most 100 levels"));
    }
    let mut doubled = parse_type(&format!("STRUCT<{} INT>", "a".repeat(1_000)), &types);
    while let Ok(ty) = doubled {
        assert!(ty.to_string().len() < 2 * STATEMENT_BYTES_MAX);
        types.insert("T".to_owned(), ty);
        doubled = parse_type("STRUCT<a t, b t>", &types);
    }
    assert!(doubled.unwrap_err().message.contains("named types"));
}

#[test]
fn a_statement_has_a_size_also_after_its_variables() {
    let mut variables = Variables::default();
    variables.define("a", &"x".repeat(STATEMENT_BYTES_MAX / 2));
    let parse = |text: &str| split(text).unwrap()[0].parse(&Types::new(), &variables);
    let unset = |bytes: usize| format!("UNSET '{}'", "x".repeat(bytes - "UNSET ''".len()));
    assert!(matches!(parse(&unset(STATEMENT_BYTES_MAX)), Ok(Statement::Unset(_))));
    for text in [unset(STATEMENT_BYTES_MAX + 1), format!("UNSET '{}'", "${a}".repeat(10_000))] {
        assert!(parse(&text).unwrap_err().message.contains("at most 1048576 bytes"));
    }
    assert!(parse_statement(&unset(7 * STATEMENT_BYTES_MAX), &Types::new()).is_err());
}

#[test]
fn joins_parameters_digits_and_patterns_are_counted() {
    let joins = |count| format!("SELECT a FROM t{}", " JOIN u ON a".repeat(count));
    let lambda = |count: usize| {
        format!(
            "SELECT f(({}) => 1) FROM t",
            ["a", "b", "c", "d", "e", "f", "g", "h", "i"][..count].join(",")
        )
    };
    let patterns = |count| format!("SELECT {}1 FROM t", "regexp_extract('a', b), ".repeat(count));
    let digits = |count| format!("SELECT .{} FROM t", "1".repeat(count));
    for (most, too_many) in [
        (joins(64), joins(65)),
        (lambda(8), lambda(9)),
        (patterns(128), patterns(129)),
        (digits(1_000), digits(1_001)),
    ] {
        assert!(parse_statement(&most, &Types::new()).is_ok());
        assert!(parse_statement(&too_many, &Types::new()).unwrap_err().message.contains("at most"));
    }
}
