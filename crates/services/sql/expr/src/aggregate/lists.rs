//! Aggregates that keep some of their values: the first, the last, or the greatest.

use headwater_formats::Value;
use headwater_sql_syntax::SqlType;

use super::numbers::check_order;
use super::{Aggregate, Prepared, damaged, limit_reached};
use crate::{Args, Call, Category, EvalError, Functions, ITEMS_MAX};
use crate::{check_bytes, compare, equal, weight};

/// The most values of `COLLECT_LIST` and `COLLECT_SET`, unless a property sets another limit.
const COLLECTED_DEFAULT_MAX: usize = 1000;

pub(super) fn register(functions: &mut Functions) {
    let group = Category::Aggregate;
    for (name, keep, values) in
        [("COLLECT_LIST", Keep::All, "values"), ("COLLECT_SET", Keep::Distinct, "distinct values")]
    {
        let property = format!("ksql.functions.{}.limit", name.to_lowercase());
        let about = format!(
            "Gathers the {values} in an array. It keeps the first {COLLECTED_DEFAULT_MAX}, or as \
             many as the property {property} says."
        );
        functions
            .define(name, group, &about)
            .aggregate("(value T?) -> ARRAY<T>", move |call| collect(call, keep, &property));
    }
    for (name, keep, end) in
        [("EARLIEST_BY_OFFSET", Keep::First, "first"), ("LATEST_BY_OFFSET", Keep::Last, "last")]
    {
        let about = format!(
            "Gives the value that arrived {end}, or an array of the {end} values. It skips NULL, \
             unless ignore_nulls is false."
        );
        let one = "(value T?, [const ignore_nulls BOOLEAN]) -> T";
        let many = "(value T?, const count INT, [const ignore_nulls BOOLEAN]) -> ARRAY<T>";
        functions
            .define(name, group, &about)
            .aggregate(one, move |call| {
                let nulls = takes_nulls(call, 1)?;
                Ok(Box::new(List { nulls, single: true, ..List::new(keep, 1) }))
            })
            .aggregate(many, move |call| {
                let nulls = takes_nulls(call, 2)?;
                Ok(Box::new(List { nulls, ..List::new(keep, count(call, 1)?) }))
            });
    }
    let about = "Gives the k greatest values, the greatest first. With other columns, each item is a \
                 struct with the fields sort_col, col0, col1 and so on.";
    functions
        .define("TOPK", group, about)
        .aggregate("(value T, const k INT) -> ARRAY<T>", |call| top(call, Keep::Greatest))
        .aggregate("(value T, others ANY?..., const k INT) -> ARRAY<ANY>", top_rows);
    functions
        .define("TOPKDISTINCT", group, "Gives the k greatest distinct values, the greatest first.")
        .aggregate("(value T, const k INT) -> ARRAY<T>", |call| top(call, Keep::GreatestDistinct));
}

fn collect(call: &Call<'_>, keep: Keep, property: &str) -> Prepared {
    let limit = match call.setting(property).map(|text| text.trim().parse::<i64>()) {
        None => COLLECTED_DEFAULT_MAX,
        // In ksqlDB, a negative number lifts the limit.
        Some(Ok(limit)) => limit.try_into().unwrap_or(ITEMS_MAX),
        Some(Err(_)) => return Err(format!("{property} must be a whole number").into()),
    };
    Ok(Box::new(List { nulls: true, ..List::new(keep, limit) }))
}

fn takes_nulls(call: &Call<'_>, index: usize) -> Result<bool, EvalError> {
    match call.constant(index) {
        None => Ok(false),
        Some(Value::Boolean(ignore)) => Ok(!ignore),
        Some(_) => Err("ignore_nulls must be true or false".into()),
    }
}

fn count(call: &Call<'_>, index: usize) -> Result<usize, EvalError> {
    let count = call.constant(index).and_then(|count| count.as_i64()?.try_into().ok());
    let allowed = count.filter(|count| (1..=ITEMS_MAX).contains(count));
    allowed.ok_or_else(|| format!("the count must be between 1 and {ITEMS_MAX}").into())
}

fn top(call: &Call<'_>, keep: Keep) -> Prepared {
    check_order(call)?;
    Ok(Box::new(List::new(keep, count(call, call.len() - 1)?)))
}

fn top_rows(call: &mut Call<'_>) -> Prepared {
    let field = |index: usize| {
        let name = index.checked_sub(1).map_or("sort_col".to_owned(), |n| format!("col{n}"));
        Some((name, call.ty(index)?.clone()))
    };
    let fields: Option<_> = (0..call.len() - 1).map(field).collect();
    call.returns(SqlType::array(SqlType::Struct(fields.ok_or("a NULL argument needs a type")?)));
    top(call, Keep::GreatestRows)
}

/// The state is an array of the kept values, in the order of the result.
struct List {
    keep: Keep,
    limit: usize,
    /// Whether NULL counts as a value.
    nulls: bool,
    /// Whether the result is the one value, and not an array.
    single: bool,
}

#[derive(Clone, Copy, PartialEq)]
enum Keep {
    /// As `First`, but a table may take a value back.
    All,
    Distinct,
    First,
    Last,
    Greatest,
    GreatestDistinct,
    /// Structs, ordered by their first field.
    GreatestRows,
}

impl List {
    fn new(keep: Keep, limit: usize) -> Self {
        Self { keep, limit, nulls: false, single: false }
    }

    /// Offers a value. `bytes` is the weight of the items, once an earlier call has computed it.
    fn insert(
        &self,
        items: &mut Vec<Value>,
        bytes: &mut Option<usize>,
        value: &Value,
    ) -> Result<(), EvalError> {
        let place = match self.keep {
            Keep::All | Keep::Distinct | Keep::First | Keep::Last => items.len(),
            _ => items.partition_point(|item| compare(sort_key(item), sort_key(value)).is_ge()),
        };
        let distinct = matches!(self.keep, Keep::Distinct | Keep::GreatestDistinct);
        let is_known = || distinct && items.iter().any(|item| equal(item, value));
        if place >= self.limit && self.keep != Keep::Last {
            let is_lost = matches!(self.keep, Keep::All | Keep::Distinct) && !is_known();
            return if is_lost { Err(limit_reached(self.limit)) } else { Ok(()) };
        }
        if is_known() {
            return Ok(());
        }
        let full = items.len() >= self.limit;
        let leaves = full.then(|| if self.keep == Keep::Last { 0 } else { items.len() - 1 });
        let before = bytes.unwrap_or_else(|| items.iter().map(weight).sum());
        let freed = leaves.and_then(|index| items.get(index)).map_or(0, weight);
        check_bytes(*bytes.insert(before - freed + weight(value)))?;
        items.insert(place, value.clone());
        if let Some(index) = leaves {
            items.remove(if self.keep == Keep::Last { index } else { index + 1 });
        }
        Ok(())
    }
}

fn sort_key(item: &Value) -> &Value {
    if let Value::Struct(fields) = item { fields.first().unwrap_or(item) } else { item }
}

fn items(state: &mut Value) -> Result<&mut Vec<Value>, EvalError> {
    if let Value::Array(items) = state { Ok(items) } else { Err(damaged()) }
}

impl Aggregate for List {
    fn init(&self) -> Value {
        Value::Array(Vec::new())
    }

    fn add(&self, state: &mut Value, args: Args<'_>) -> Result<(), EvalError> {
        match args.get(0) {
            Value::Null if !self.nulls => Ok(()),
            _ if self.keep == Keep::GreatestRows => {
                let fields = args.iter().take(args.len() - 1).cloned().collect();
                self.insert(items(state)?, &mut None, &Value::Struct(fields))
            }
            value => self.insert(items(state)?, &mut None, value),
        }
    }

    fn merge(&self, state: &mut Value, mut later: Value) -> Result<(), EvalError> {
        let (mut merged, mut bytes) = (items(state)?.clone(), None);
        if merged.is_empty() {
            *state = later;
            return Ok(());
        }
        let mut values = items(&mut later)?.iter();
        let outcome = values.try_for_each(|value| self.insert(&mut merged, &mut bytes, value));
        if outcome.as_ref().err().is_none_or(|error| error.warning().is_some()) {
            *state = Value::Array(merged);
        }
        outcome
    }

    fn result(&self, state: &Value) -> Result<Value, EvalError> {
        match state {
            Value::Array(items) if self.single => Ok(items.first().cloned().unwrap_or_default()),
            Value::Array(_) => Ok(state.clone()),
            _ => Err(damaged()),
        }
    }

    fn can_undo(&self) -> bool {
        self.keep == Keep::All
    }

    fn undo(&self, state: &mut Value, args: Args<'_>) -> Result<(), EvalError> {
        let items = items(state)?;
        if let Some(index) = items.iter().rposition(|item| equal(item, args.get(0))) {
            items.remove(index);
        }
        Ok(())
    }
}
