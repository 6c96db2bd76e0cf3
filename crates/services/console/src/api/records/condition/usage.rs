//! Finds the places in a condition where a field that is read as text would give a wrong answer.

use headwater_sql_syntax::{CompareOp, Expr, ExprKind, Literal, SqlType};

/// These functions give one of their arguments.
const CHOOSERS: &[&str] = &["COALESCE", "IFNULL", "NULLIF", "GREATEST", "LEAST"];

/// The slots whose order a term depends on. As texts, 20 would come after 100.
pub(super) fn ordered(term: &Expr) -> Vec<usize> {
    use CompareOp::{Greater, GreaterOrEqual, Less, LessOrEqual};
    let orders = |expr: &&Expr| match &expr.kind {
        ExprKind::Compare { op, .. } => matches!(op, Less | LessOrEqual | Greater | GreaterOrEqual),
        ExprKind::Call { name, .. } => {
            ["GREATEST", "LEAST", "ARRAY_MAX", "ARRAY_MIN", "ARRAY_SORT"].contains(&name.as_str())
        }
        kind => matches!(kind, ExprKind::Between { .. }),
    };
    slots_behind(term, term.walk().filter(orders).flat_map(Expr::children).collect())
}

/// The slots that a term takes for numbers, although it also binds if they are texts.
pub(super) fn counted(term: &Expr) -> Vec<usize> {
    let is_number = |expr: &Expr| {
        use Literal::{BigInt, Decimal, Double, Integer};
        matches!(expr.kind, ExprKind::Literal(Integer(_) | BigInt(_) | Decimal(_) | Double(_)))
    };
    let values = term.walk().filter_map(|expr| match &expr.kind {
        ExprKind::Cast { value, ty } if *ty != SqlType::String => Some(&**value),
        ExprKind::In { value, list } if list.iter().any(is_number) => Some(&**value),
        ExprKind::Case { operand, branches, .. } if branches.iter().any(|it| is_number(&it.0)) => {
            operand.as_deref()
        }
        _ => None,
    });
    slots_behind(term, values.collect())
}

/// The slots whose values can reach these parts of a term unchanged.
fn slots_behind<'a>(term: &'a Expr, mut waiting: Vec<&'a Expr>) -> Vec<usize> {
    let (mut slots, mut has_variable) = (Vec::new(), false);
    while let Some(expr) = waiting.pop() {
        match &expr.kind {
            ExprKind::Column { source: Some(source), .. } => slots.extend(source.parse::<usize>()),
            ExprKind::Subscript { base, .. } => waiting.push(base),
            ExprKind::Call { name, args } if CHOOSERS.contains(&name.as_str()) => {
                waiting.extend(args)
            }
            ExprKind::Case { branches, otherwise, .. } => {
                waiting.extend(branches.iter().map(|it| &it.1).chain(otherwise.as_deref()));
            }
            // A variable stands for the items of another argument of its lambda's call.
            ExprKind::Variable(_) if !has_variable => {
                has_variable = true;
                let is_lambda = |it: &&Expr| matches!(it.kind, ExprKind::Lambda { .. });
                let calls = term.walk().map(Expr::children);
                waiting.extend(calls.filter(|args| args.iter().any(is_lambda)).flatten());
            }
            _ => {}
        }
    }
    slots
}
