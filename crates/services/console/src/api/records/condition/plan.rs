//! Gives the fields of a condition their types, and binds it.
//!
//! No statement declares the columns of a topic. So each field takes the type that it has in the record, or else
//! another one that its place in the condition accepts. The SQL server also reads `"7"` into a `BIGINT` column.
//! Bytes are read only as the text that the page shows. A number is never ordered as a text.

use super::json::{EXACT, Step};
use super::usage;
use headwater_sql_expr::{Bound, Functions, Scope, bind_condition};
use headwater_sql_syntax::{Expr, ExprKind, Literal, SqlError, SqlType, Types, parse_expr};
use std::ops::Range;

/// The uses of fields in one condition.
const SLOTS_MAX: usize = 64;
/// The combinations of types that one term tries.
const TRIES_MAX: usize = 1_000;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Root {
    Key,
    Value,
    Headers,
    Partition,
    Offset,
    Timestamp,
}

/// One use of a field.
pub(super) struct Slot {
    pub root: Root,
    pub path: Vec<Step>,
    /// The field as the user wrote it.
    pub name: String,
}

/// A condition whose fields are numbered columns.
pub(super) struct Shape {
    pub slots: Vec<Slot>,
    whole: Expr,
    /// The operands of `AND`, `OR` and `NOT` with their slots. The types of one term do not depend on another.
    terms: Vec<(Expr, Range<usize>)>,
    functions: Functions,
}

pub(super) struct Plan {
    pub types: Vec<SqlType>,
    pub bound: Bound,
}

impl Shape {
    pub fn parse(text: &str) -> Result<Shape, SqlError> {
        let mut whole = parse_expr(text, &Types::new())?;
        let (mut slots, mut terms, mut waiting) = (Vec::new(), Vec::new(), vec![&mut whole]);
        while let Some(expr) = waiting.pop() {
            if matches!(expr.kind, ExprKind::And(_) | ExprKind::Or(_) | ExprKind::Not(_)) {
                waiting.extend(expr.children_mut().into_iter().rev());
                continue;
            }
            let first = slots.len();
            *expr = expr.rewrite(&mut |node| Ok(number(node, &mut slots)))?;
            terms.push((expr.clone(), first..slots.len()));
        }
        if slots.len() > SLOTS_MAX {
            return Err(SqlError::new(format!("It uses fields more than {SLOTS_MAX} times.")));
        }
        let shape = Shape { slots, whole, terms, functions: Functions::new() };
        shape.check().map(|()| shape)
    }

    /// Refuses a term that binds with no types at all.
    fn check(&self) -> Result<(), SqlError> {
        let unknown = vec![None; self.slots.len()];
        let mut types = vec![SqlType::String; self.slots.len()];
        for (term, slots) in &self.terms {
            // Only a record can tell the fields of the structs in an array.
            if !term.walk().any(|it| matches!(it.kind, ExprKind::Field { .. })) {
                self.solve(term, slots.clone(), &unknown, &mut types)?;
            }
        }
        Ok(())
    }

    /// The plan for records whose fields have these types. A missing field has none.
    pub fn plan(&self, seen: &[Option<SqlType>]) -> Result<Plan, SqlError> {
        let mut types = vec![SqlType::String; self.slots.len()];
        for (term, slots) in &self.terms {
            self.solve(term, slots.clone(), seen, &mut types)?;
        }
        let bound = bind_condition(&self.whole, &Columns(&types), &self.functions)?;
        Ok(Plan { types, bound })
    }

    /// Sets the types of a term's slots so that the term binds.
    fn solve(
        &self,
        term: &Expr,
        slots: Range<usize>,
        seen: &[Option<SqlType>],
        types: &mut [SqlType],
    ) -> Result<(), SqlError> {
        let own = || self.slots.iter().zip(seen).enumerate().take(slots.end).skip(slots.start);
        let (ordered, counted) = (usage::ordered(term), usage::counted(term));
        let (mut choices, mut advice) = (Vec::new(), None);
        let has_bytes = own().any(|(_, (_, seen))| *seen == Some(SqlType::Bytes));
        for (index, (slot, seen)) in own() {
            let mut types = readings(slot.root, seen.as_ref());
            match seen {
                Some(SqlType::Bytes) if counted.contains(&index) => return Err(on_bytes(slot)),
                Some(SqlType::Bytes) => advice = Some(on_bytes(slot)),
                // The digits of a number must not meet hex digits either.
                Some(ty) if holds_numbers(ty) && (has_bytes || ordered.contains(&index)) => {
                    types.retain(holds_numbers);
                    advice.get_or_insert_with(|| on_number(slot, ty));
                }
                _ => {}
            }
            choices.push(types);
        }
        let longest = choices.iter().map(Vec::len).max().unwrap_or(1);
        let all = choices.iter().fold(1, |product: usize, it| product.saturating_mul(it.len()));
        // The same choice for all slots comes first, because the operands of a long sum need one type.
        let alike = (0..longest).map(|index| vec![index; choices.len()]);
        let mixed = (0..all.min(TRIES_MAX)).map(|mut rest| {
            let digit = |it: &Vec<SqlType>| {
                let index = rest % it.len();
                rest /= it.len();
                index
            };
            choices.iter().map(digit).collect()
        });
        let is_open = seen.get(slots.clone()).is_some_and(|it| it.iter().all(Option::is_none));
        let alike_first = if is_open || all > TRIES_MAX { longest } else { 0 };
        let mut first_error = None;
        for indexes in alike.take(alike_first).chain(mixed) {
            for ((ty, choices), index) in
                types.iter_mut().skip(slots.start).zip(&choices).zip(indexes)
            {
                if let Some(choice) = choices.get(index).or(choices.first()) {
                    ty.clone_from(choice);
                }
            }
            match bind_condition(term, &Columns(types), &self.functions) {
                Ok(_) => return Ok(()),
                Err(error) => _ = first_error.get_or_insert(error),
            }
        }
        first_error.map_or(Ok(()), |error| Err(advice.unwrap_or(error)))
    }
}

fn holds_numbers(ty: &SqlType) -> bool {
    if let SqlType::Array(item) = ty { item.is_number() } else { ty.is_number() }
}

fn on_bytes(Slot { name, .. }: &Slot) -> SqlError {
    SqlError::new(format!(
        "{name} holds bytes, which are not a number. Compare it with the text that the page shows, in quotes and \
         without spaces. In hex, the 32-bit number 42 is '0000002a'."
    ))
}

fn on_number(Slot { name, .. }: &Slot, ty: &SqlType) -> SqlError {
    SqlError::new(match ty {
        SqlType::Array(_) => {
            format!("{name} holds numbers. Compare them with a number without quotes.")
        }
        _ => format!(
            "{name} is a number. Compare it with a number without quotes. For a time in milliseconds, write \
             FROM_UNIXTIME({name}) > '2024-01-01'."
        ),
    })
}

/// The types that a field can be read as, from the best on.
fn readings(root: Root, seen: Option<&SqlType>) -> Vec<SqlType> {
    use SqlType::{Array, BigInt, Boolean, Date, Double, Integer, String, Struct, Time, Timestamp};
    let (array, map) = (SqlType::array, |item| SqlType::map(String, item));
    match (root, seen) {
        (Root::Partition, _) => vec![Integer],
        (Root::Offset | Root::Timestamp, _) => vec![BigInt],
        (_, None) => {
            let scalars = [String, BigInt, Boolean, Integer, Timestamp, Date, Time];
            scalars.into_iter().chain([array(String), array(BigInt), map(String)]).collect()
        }
        (_, Some(SqlType::Bytes)) => vec![String],
        (_, Some(String)) => vec![String, EXACT, Timestamp],
        (_, Some(BigInt)) => vec![BigInt, Integer, String],
        (_, Some(own @ Array(_))) => {
            vec![own.clone(), array(BigInt), array(Double), array(String), String]
        }
        (_, Some(own @ Struct(_))) => vec![own.clone(), map(String), String],
        (_, Some(own)) => vec![own.clone(), String],
    }
}

/// Replaces a field by a column whose source is the number of its new slot.
fn number(expr: &Expr, slots: &mut Vec<Slot>) -> Option<Expr> {
    let (root, path) = locate(expr)?;
    // The binder lets a column of this name compare with a time in a text.
    let name = if root == Root::Timestamp { "ROWTIME".to_owned() } else { expr.to_string() };
    let kind = ExprKind::Column { source: Some(slots.len().to_string()), name };
    slots.push(Slot { root, path, name: expr.to_string() });
    Some(Expr { kind, position: expr.position })
}

fn locate(expr: &Expr) -> Option<(Root, Vec<Step>)> {
    let (base, step) = match &expr.kind {
        ExprKind::Column { source: None, name } => return Some(column(name)),
        ExprKind::Column { source: Some(source), name } => {
            (column(source), Step::Field(name.clone()))
        }
        ExprKind::Field { base, name } => (locate(base)?, Step::Field(name.clone())),
        ExprKind::Subscript { base, index } => match &index.kind {
            ExprKind::Literal(Literal::String(key)) => (locate(base)?, Step::Key(key.clone())),
            ExprKind::Literal(Literal::Integer(index @ 1..)) => {
                (locate(base)?, Step::Item(*index as usize - 1))
            }
            _ => return None,
        },
        _ => return None,
    };
    let (root @ (Root::Key | Root::Value | Root::Headers), mut path) = base else { return None };
    path.push(step);
    Some((root, path))
}

fn column(name: &str) -> (Root, Vec<Step>) {
    let root = match name {
        "KEY" | "ROWKEY" => Root::Key,
        "VALUE" | "ROWVAL" => Root::Value,
        "HEADERS" => Root::Headers,
        "PARTITION" | "ROWPARTITION" => Root::Partition,
        "OFFSET" | "ROWOFFSET" => Root::Offset,
        "TIMESTAMP" | "ROWTIME" => Root::Timestamp,
        _ => return (Root::Value, vec![Step::Field(name.to_owned())]),
    };
    (root, Vec::new())
}

struct Columns<'a>(&'a [SqlType]);

impl Scope for Columns<'_> {
    fn resolve(&self, expr: &Expr) -> Result<Option<(usize, SqlType)>, SqlError> {
        let ExprKind::Column { source: Some(source), .. } = &expr.kind else { return Ok(None) };
        Ok(source.parse().ok().and_then(|index: usize| Some((index, self.0.get(index)?.clone()))))
    }
}
