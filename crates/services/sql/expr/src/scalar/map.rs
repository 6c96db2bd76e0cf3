//! Functions of maps. A key keeps the place of its first entry and the value of its last.

use super::{Key, Result};
use crate::{Args, Category, Functions, check_bytes, check_items, compare, weight};
use headwater_formats::Value;
use std::collections::BTreeMap;

pub(super) fn register(f: &mut Functions) {
    let map = Category::Map;
    f.define("MAP_KEYS", map, "Returns the keys of a map.")
        .scalar("(map MAP<K, V>) -> ARRAY<K>", |a| {
            Ok(Value::Array(a.map(0)?.iter().map(|(key, _)| key.clone()).collect()))
        });
    f.define("MAP_VALUES", map, "Returns the values of a map.")
        .scalar("(map MAP<K, V>) -> ARRAY<V>", |a| {
            Ok(Value::Array(a.map(0)?.iter().map(|(_, value)| value.clone()).collect()))
        });
    f.define("MAP_UNION", map, "Merges two maps; the second wins, and NULL counts as empty.")
        .scalar("(first MAP<K, V>?, second MAP<K, V>?) -> MAP<K, V>", |a| {
            if a.iter().all(Value::is_null) {
                return Ok(Value::Null);
            }
            map_of(&mut [0, 1].into_iter().flat_map(|it| a.map(it)).flatten().cloned())
        });
    f.define("AS_MAP", map, "Pairs each key with the value at the same position.")
        .scalar("(keys ARRAY<STRING>, values ARRAY<V>) -> MAP<STRING, V>", |a| {
            map_of(&mut a.array(0)?.iter().cloned().zip(a.array(1)?.iter().cloned()))
        });
    f.define("ENTRIES", map, "Returns the entries of a map as structs, sorted by key if asked.")
        .scalar("(map MAP<STRING, T>, sorted BOOLEAN) -> ARRAY<STRUCT<K STRING, V T>>", |a| {
            let mut entries = a.map(0)?.to_vec();
            if a.bool(1)? {
                entries.sort_by(|x, y| compare(&x.0, &y.0));
            }
            Ok(Value::Array(entries.into_iter().map(|(k, v)| Value::Struct(vec![k, v])).collect()))
        });
    f.define(
        "SPLIT_TO_MAP",
        Category::String,
        "Splits a text into entries, and each into key and value.",
    )
    .scalar(
        "(text STRING, between_entries STRING, after_key STRING) -> MAP<STRING, STRING>",
        split_to_map,
    );
}

fn split_to_map(a: Args<'_>) -> Result {
    let (between, after_key) = (a.str(1)?, a.str(2)?);
    if between.is_empty() || after_key.is_empty() || between == after_key {
        return Ok(Value::Null);
    }
    let entries = a.str(0)?.split(between).filter(|entry| entry.len() >= after_key.len());
    map_of(&mut entries.filter_map(|entry| {
        let mut parts = entry.split(after_key);
        Some((parts.next()?.into(), parts.next()?.into()))
    }))
}

/// Builds a map, and stops as soon as it is too long or too large.
pub(super) fn map_of(entries: &mut dyn Iterator<Item = (Value, Value)>) -> Result {
    let (mut all, mut bytes) = (Vec::new(), 0);
    for entry in entries {
        bytes += weight(&entry.0) + weight(&entry.1);
        check_bytes(bytes)?;
        check_items(all.len() + 1)?;
        all.push(entry);
    }
    let mut last = BTreeMap::new();
    last.extend(all.iter().map(|(key, value)| (Key(key), value)));
    let entries =
        all.iter().filter_map(|(key, _)| Some((key.clone(), last.remove(&Key(key))?.clone())));
    Ok(Value::Map(entries.collect()))
}
