//! Each kind of statement and expression has the tree that its text means.

use headwater_sql_syntax::{
    Column, Expr, ExprKind, Literal, SqlType, Types, Variables, parse_columns, parse_duration_ms,
    parse_name, split,
};

use crate::{expr, garbage};

pub const SAMPLES: &str = include_str!("statements.sql");

#[test]
fn every_kind_of_statement_prints_in_its_plain_form() {
    let expected: Vec<_> = SAMPLES.lines().filter_map(|line| line.strip_prefix("--> ")).collect();
    assert_eq!(garbage::script(SAMPLES), expected.len());
    for (piece, expected) in split(SAMPLES).unwrap().iter().zip(expected) {
        assert_eq!(
            piece.parse(&Types::new(), &Variables::default()).unwrap().to_string(),
            expected
        );
    }
}

#[test]
fn operators_bind_in_the_usual_order() {
    for (plain, bracketed) in [
        ("a or b and not c = d", "a or (b and (not (c = d)))"),
        ("a - b - c * d % e", "(a - b) - ((c * d) % e)"),
        ("a < b || c + d", "a < (b || (c + d))"),
        ("-a->b[1] * +c", "(-((a->b)[1])) * (+c)"),
        ("a between b and c and d", "(a between b and c) and d"),
        ("a -1", "(a) - (1)"),
    ] {
        assert_eq!(expr(plain), expr(bracketed), "{plain}");
    }
    assert_ne!(expr("a - (b - c)"), expr("a - b - c"));
}

#[test]
fn a_number_has_the_kind_that_its_text_shows() {
    for (text, literal) in [
        ("-2147483648", Literal::Integer(i32::MIN)),
        ("2147483648", Literal::BigInt(1 << 31)),
        ("-9223372036854775808", Literal::BigInt(i64::MIN)),
        ("01.10", Literal::Decimal("01.10".to_owned())),
        ("1.5e-1", Literal::Double(0.15)),
    ] {
        assert_eq!(expr(text).kind, ExprKind::Literal(literal));
    }
}

#[test]
fn a_rewrite_meets_columns_and_not_the_parameters_of_a_lambda() {
    let before = expr("f(xs, x => x + y + t.x, x)");
    let mut met = Vec::new();
    let after = before.rewrite(&mut |node| {
        let ExprKind::Column { name, .. } = &node.kind else { return Ok(None) };
        met.push(node.to_string());
        Ok(Some(Expr::column(Some("S"), name)))
    });
    assert_eq!(met, ["XS", "Y", "T.X", "X"]);
    assert_eq!(after, Ok(expr("f(s.xs, x => x + s.y + s.x, s.x)")));
}

#[test]
fn a_walk_follows_the_text() {
    let tree =
        expr("case a when b in (c, d) then map(e := f) else struct(x := g between h and i) end");
    let columns = tree.walk().filter(|node| node.children().is_empty());
    assert_eq!(columns.map(Expr::to_string).collect::<String>(), "ABCDEFGHI");
}

#[test]
fn the_texts_of_settings_parse() {
    assert_eq!(
        (parse_name("seen"), parse_name("`seen`")),
        (Ok("SEEN".to_owned()), Ok("seen".to_owned()))
    );
    assert_eq!(parse_duration_ms("2 Minutes"), Ok(120_000));
    assert_eq!(parse_duration_ms("2 weeks").unwrap_err().position, None);
    let columns = [Column::key("A", SqlType::Integer), Column::key("B", SqlType::Date)];
    assert_eq!(parse_columns("a int key, b date primary key", &Types::new()).unwrap(), columns);
}
