//! Functions that return one of their arguments.

use super::{Result, count};
use crate::types::{common, is_time};
use crate::{Args, Call, Category, Functions, Scalar, cast, compare, equal};
use headwater_formats::Value;
use headwater_sql_syntax::SqlType;
use std::cmp::Ordering;

pub(super) fn register(f: &mut Functions) {
    let first = |a: Args<'_>| Ok(a.iter().find(|it| !it.is_null()).cloned().into());
    f.define("AS_VALUE", Category::Other, "Copies a key column into the value of the row.")
        .scalar("(key T) -> T", first);
    f.define("COALESCE", Category::Conditional, "Returns the first argument that is not NULL.")
        .scalar("(first T?, others T?...) -> T", first);
    f.define("IFNULL", Category::Conditional, "Returns the value, or the other if it is NULL.")
        .scalar("(value T?, otherwise T?) -> T", first);
    f.define("NULLIF", Category::Conditional, "Returns the value, or NULL if it equals the other.")
        .scalar("(value T, other T?) -> T", |a| {
            Ok((!equal(a.get(0), a.get(1))).then(|| a.get(0).clone()).into())
        });
    f.define("ELT", Category::String, "Returns the text at a position, counted from 1.").scalar(
        "(position INT, texts STRING?...) -> STRING",
        |a| {
            let position = usize::try_from(a.int(0)?).ok().filter(|it| *it > 0);
            Ok(position.map(|it| a.get(it).clone()).into())
        },
    );
    f.define("FIELD", Category::String, "Returns the position of a text among the others, or 0.")
        .scalar("(text STRING?, others STRING?...) -> INT", |a| {
            let found = a.iter().skip(1).position(|it| !it.is_null() && it == a.get(0));
            Ok(count(found.map_or(0, |index| index + 1)))
        });
    for (name, wanted, description) in [
        ("GREATEST", Ordering::Greater, "Returns the largest argument that is not NULL."),
        ("LEAST", Ordering::Less, "Returns the smallest argument that is not NULL."),
    ] {
        f.define(name, Category::Mathematical, description)
            .prepared("(first ANY?, others ANY?...) -> ANY", move |call| among(call, wanted));
    }
}

/// The largest or the smallest value that is not NULL.
pub(super) fn extreme<'a>(values: impl Iterator<Item = &'a Value>, wanted: Ordering) -> Value {
    let values = values.filter(|it| !it.is_null());
    values.reduce(|best, it| if compare(it, best) == wanted { it } else { best }).cloned().into()
}

/// Texts may stand among dates, times or timestamps, as they may in a comparison.
fn among(call: &mut Call<'_>, wanted: Ordering) -> Result<Scalar> {
    let types: Vec<_> = (0..call.len()).map(|index| call.ty(index).cloned()).collect();

    let has_time = types.iter().flatten().any(is_time);
    let mut deciding = types.iter().flatten().filter(|it| !has_time || **it != SqlType::String);
    let first = deciding.next().cloned();
    let ty = first.and_then(|first| deciding.try_fold(first, |all, it| common(&all, it)));
    let ty = ty.ok_or("the arguments need a common type")?;
    call.returns(ty.clone());
    Ok(Scalar::new(move |a| {
        let convert = |(value, from): (&Value, &Option<SqlType>)| match from {
            Some(from) if *from != ty && !value.is_null() => cast(value, from, &ty),
            _ => Ok(value.clone()),
        };
        Ok(extreme(a.iter().zip(&types).map(convert).collect::<Result<Vec<_>>>()?.iter(), wanted))
    }))
}
