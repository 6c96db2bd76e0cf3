//! Turns a table's metadata file into the body of a response. It has no I/O.

use headwater_connector::json;
use serde::Deserialize;
use serde_json::value::{RawValue, to_raw_value};
use std::collections::{BTreeMap, BTreeSet};

/// The protocol's parameter `snapshots`.
#[derive(Clone, Copy, Debug)]
pub(super) enum Snapshots {
    All,
    /// Only those that a branch or a tag names.
    Refs,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Named {
    snapshot_id: i64,
}

type Fields<'a> = BTreeMap<String, &'a RawValue>;

/// Gives the table's own location, and the body. `file` is the location of `bytes`.
pub(super) fn encode(
    file: &str,
    bytes: &[u8],
    snapshots: Snapshots,
) -> serde_json::Result<(String, Vec<u8>)> {
    let referenced;
    let mut fields: Fields<'_> = serde_json::from_slice(bytes)?;
    let location = field(&fields, "location")?;
    // Java's client loads the other snapshots when it needs them, but not `snapshot-log`. So that stays whole.
    if let Snapshots::Refs = snapshots {
        let refs: BTreeMap<String, Named> = field(&fields, "refs")?;
        let ids = BTreeSet::from_iter(refs.values().map(|it| it.snapshot_id));
        let mut kept = Vec::new();
        for snapshot in field::<Vec<&RawValue>>(&fields, "snapshots")? {
            if ids.contains(&Named::deserialize(snapshot)?.snapshot_id) {
                kept.push(snapshot);
            }
        }
        referenced = to_raw_value(&kept)?;
        fields.insert("snapshots".to_owned(), &referenced);
    }
    let mut body =
        format!(r#"{{"metadata-location":{},"config":{{}},"metadata":"#, json!(file)).into_bytes();
    body.reserve_exact(bytes.len() + 1);
    serde_json::to_writer(&mut body, &fields)?;
    body.push(b'}');
    body.shrink_to_fit();
    Ok((location, body))
}

fn field<'a, T: Default + Deserialize<'a>>(
    fields: &Fields<'a>,
    name: &str,
) -> serde_json::Result<T> {
    fields.get(name).map_or_else(|| Ok(T::default()), |it| T::deserialize(*it))
}
