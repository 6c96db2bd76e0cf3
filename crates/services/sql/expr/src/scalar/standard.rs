//! Functions of texts that reports for PostgreSQL use, and that ksqlDB lacks.

use super::{byte_of, count};
use crate::{Args, Category, Functions};

pub(super) fn register(f: &mut Functions) {
    let string = Category::String;
    f.define("CHAR_LENGTH", string, "Counts the characters of a text.")
        .scalar("(text STRING) -> INT", |a| Ok(count(a.str(0)?.chars().count())))
        .is_replaceable = true;
    f.define("STRPOS", string, "Returns the position of a part in a text, or 0.")
        .scalar("(text STRING, part STRING) -> INT", |a| {
            let before = a.str(0)?.split_once(a.str(1)?).map(|it| it.0);
            Ok(count(before.map_or(0, |it| it.chars().count() + 1)))
        })
        .is_replaceable = true;
    f.define(
        "SUBSTR",
        string,
        "Returns the part from a position on; a position below 1 lies before the text.",
    )
    .scalar("(text STRING, from INT, [length INT]) -> STRING", |a| {
        let (text, start) = (a.str(0)?, a.bigint(1)? - 1);
        let length = a.get(2).as_i64().unwrap_or(u32::MAX.into());
        if length < 0 {
            return Err("the length is negative".into());
        }
        let byte = |index: i64| byte_of(text, index.try_into().unwrap_or(0));
        Ok(text.get(byte(start)..byte(start + length)).into())
    })
    .is_replaceable = true;
    for (name, trims_start, trims_end, description) in [
        ("BTRIM", true, true, "Removes these characters, or spaces, from both ends."),
        ("LTRIM", true, false, "Removes these characters, or spaces, from the start."),
        ("RTRIM", false, true, "Removes these characters, or spaces, from the end."),
    ] {
        let trim = move |a: Args<'_>| {
            // A search in the sorted characters stays fast for two long texts.
            let mut unwanted = Vec::from_iter(a.get(1).as_str().unwrap_or(" ").chars());
            unwanted.sort_unstable();
            let is_unwanted = |it: char| unwanted.binary_search(&it).is_ok();
            let text = a.str(0)?.trim_start_matches(|it| trims_start && is_unwanted(it));
            Ok(text.trim_end_matches(|it| trims_end && is_unwanted(it)).into())
        };
        f.define(name, string, description)
            .scalar("(text STRING, [characters STRING]) -> STRING", trim)
            .is_replaceable = true;
    }
    f.define(
        "SPLIT_PART",
        string,
        "Returns a part between separators, or an empty text; -1 is the last part.",
    )
    .scalar("(text STRING, separator STRING, position INT) -> STRING", |a| {
        let (text, separator, position) = (a.str(0)?, a.str(1)?, a.int(2)?);
        let index = position.unsigned_abs().checked_sub(1).ok_or("the position is 0")? as usize;
        let part = match position {
            _ if separator.is_empty() => (index == 0).then_some(text),
            1.. => text.split(separator).nth(index),
            _ => text.rsplit(separator).nth(index),
        };
        Ok(part.unwrap_or_default().into())
    })
    .is_replaceable = true;
}
