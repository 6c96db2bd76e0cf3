//! Functions of arrays. NULL is an item like any other here, and equals itself.

use super::choice::extreme;
use super::{Key, Result, append, array_of, count};
use crate::{Args, Category, Functions, Scalar, check_items, compare, equal, to_text};
use headwater_formats::Value;
use headwater_sql_syntax::SqlType;
use std::cmp::Ordering;
use std::collections::BTreeSet;

pub(super) fn register(f: &mut Functions) {
    const ONE: &str = "(array ARRAY<T>) -> ARRAY<T>";
    const TWO: &str = "(first ARRAY<T>, second ARRAY<T>) -> ARRAY<T>";
    let array = Category::Array;
    f.define("ARRAY_LENGTH", array, "Counts the items of an array.")
        .scalar("(array ARRAY<T>) -> INT", |a| Ok(count(a.array(0)?.len())));
    f.define("ARRAY_CONTAINS", array, "Tells whether an array holds a value, which may be NULL.")
        .scalar("(array ARRAY<T>?, value T?) -> BOOLEAN", |a| {
            Ok(a.array(0).is_ok_and(|items| items.iter().any(|it| equal(it, a.get(1)))).into())
        });
    f.define("ARRAY_MAX", array, "Returns the largest item that is not NULL.")
        .scalar("(array ARRAY<T>) -> T", |a| Ok(extreme(a.array(0)?.iter(), Ordering::Greater)));
    f.define("ARRAY_MIN", array, "Returns the smallest item that is not NULL.")
        .scalar("(array ARRAY<T>) -> T", |a| Ok(extreme(a.array(0)?.iter(), Ordering::Less)));
    f.define("ARRAY_REMOVE", array, "Removes all items that equal a value, which may be NULL.")
        .scalar("(array ARRAY<T>, value T?) -> ARRAY<T>", |a| {
            Ok(Value::Array(
                a.array(0)?.iter().filter(|it| !equal(it, a.get(1))).cloned().collect(),
            ))
        });
    f.define("ARRAY_CONCAT", array, "Appends the second array to the first; NULL counts as empty.")
        .scalar("(first ARRAY<T>?, second ARRAY<T>?) -> ARRAY<T>", |a| {
            if a.iter().all(Value::is_null) {
                return Ok(Value::Null);
            }
            array_of([0, 1].into_iter().flat_map(|it| a.array(it)).flatten().cloned().map(Ok))
        });
    f.define("ARRAY_DISTINCT", array, "Keeps the first of all equal items.")
        .scalar(ONE, |a| distinct(&mut a.array(0)?.iter()));
    f.define("ARRAY_UNION", array, "Returns the distinct items of both arrays.")
        .scalar(TWO, |a| distinct(&mut a.array(0)?.iter().chain(a.array(1)?)));
    for (name, wanted, description) in [
        ("ARRAY_INTERSECT", true, "Returns the distinct items that both arrays hold."),
        ("ARRAY_EXCEPT", false, "Returns the distinct items that only the first array holds."),
    ] {
        f.define(name, array, description).scalar(TWO, move |a| {
            let second: BTreeSet<_> = a.array(1)?.iter().map(Key).collect();
            distinct(&mut a.array(0)?.iter().filter(|it| second.contains(&Key(it)) == wanted))
        });
    }
    f.define("ARRAY_SORT", array, "Sorts an array, 'ASC' (the default) or 'DESC', with NULL last.")
        .scalar("(array ARRAY<T>, [direction STRING]) -> ARRAY<T>", sort);
    f.define("ARRAY_JOIN", array, "Joins the items to one text, by default with commas.").prepared(
        "(array ARRAY<T>, [separator STRING?]) -> STRING",
        |call| {
            let item = match call.ty(0) {
                Some(SqlType::Array(item)) => SqlType::clone(item),
                _ => SqlType::String,
            };
            Ok(Scalar::new(move |a| join(a, &item)))
        },
    );
    f.define(
        "SLICE",
        array,
        "Returns the items between two positions, both included; -1 is the last, and NULL an open end.",
    )
    .scalar("(array ARRAY<T>, from INT?, to INT?) -> ARRAY<T>", |a| {
        let items = a.array(0)?;
        let index = |argument, default| {
            let position = a.get(argument).as_i64().unwrap_or(default);
            usize::try_from(if position > 0 { position } else { items.len() as i64 + position + 1 })
        };
        let (Ok(from @ 1..), Ok(to)) = (index(1, 1), index(2, -1)) else { return Ok(Value::Null) };
        Ok(items.get(from - 1..to).map(|items| Value::Array(items.to_vec())).into())
    });
    f.define("GENERATE_SERIES", array, "Counts from the start to the end, both included.")
        .scalar("(start INT, end INT, [step INT]) -> ARRAY<INT>", |a| {
            series(a, |it| Value::Int32(it as i32))
        })
        .scalar("(start BIGINT, end BIGINT, [step INT]) -> ARRAY<BIGINT>", |a| {
            series(a, Value::Int64)
        });
}

fn distinct(items: &mut dyn Iterator<Item = &Value>) -> Result {
    let mut seen = BTreeSet::new();
    array_of(items.filter(|it| seen.insert(Key(it))).cloned().map(Ok))
}

fn sort(a: Args<'_>) -> Result {
    let descending = match a.get(1).as_str().unwrap_or("ASC").to_ascii_uppercase().as_str() {
        "ASC" | "ASCENDING" => false,
        "DESC" | "DESCENDING" => true,
        _ => return Err("the direction is unknown; expected 'ASC' or 'DESC'".into()),
    };
    let mut items = a.array(0)?.to_vec();
    items.sort_by(|x, y| {
        let order = if descending { compare(y, x) } else { compare(x, y) };
        x.is_null().cmp(&y.is_null()).then(order)
    });
    Ok(Value::Array(items))
}

fn join(a: Args<'_>, ty: &SqlType) -> Result {
    let separator = if a.len() == 1 { "," } else { a.get(1).as_str().unwrap_or_default() };
    let mut out = String::new();
    for (index, item) in a.array(0)?.iter().enumerate() {
        append(&mut out, if index == 0 { "" } else { separator })?;
        append(&mut out, &to_text(item, ty))?;
    }
    Ok(out.into())
}

fn series(a: Args<'_>, item: fn(i64) -> Value) -> Result {
    let (start, end) = (i128::from(a.bigint(0)?), i128::from(a.bigint(1)?));
    let step = a.get(2).as_i64().map_or(if end < start { -1 } else { 1 }, i128::from);
    if step == 0 || (end - start) * step < 0 {
        return Err("the step must lead from the start to the end".into());
    }
    let steps = (end - start) / step;
    check_items(usize::try_from(steps + 1).unwrap_or(usize::MAX))?;
    Ok(Value::Array((0..=steps).map(|index| item((start + index * step) as i64)).collect()))
}
