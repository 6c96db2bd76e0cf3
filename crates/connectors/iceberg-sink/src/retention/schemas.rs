//! Chooses the schemas that expire. It has no I/O.
//!
//! Each data file and each manifest has its own schema, so a table needs a former one only for queries of old snapshots.

use crate::metadata::Metadata;
use headwater_connector::Json;
use std::collections::BTreeSet;

/// A built-in table keeps so much JSON of former schemas, because each commit writes all of it.
const FORMER_BYTES_MAX: usize = 128 << 10;

pub(crate) fn id_of(schema: &Json) -> Option<i32> {
    schema.get("schema-id")?.as_i64()?.try_into().ok()
}

/// The ids of all fields in a part of a schema.
pub(crate) fn field_ids(part: &Json) -> Vec<i32> {
    let of_member = |(name, value): (&String, &Json)| match name.as_str() {
        "id" | "element-id" | "key-id" | "value-id" => {
            Vec::from_iter(value.as_i64().and_then(|it| i32::try_from(it).ok()))
        }
        _ => field_ids(value),
    };
    match part {
        Json::Array(items) => items.iter().flat_map(field_ids).collect(),
        Json::Object(members) => members.iter().flat_map(of_member).collect(),
        _ => Vec::new(),
    }
}

/// Removes the schemas of a built-in table that no snapshot has, and the oldest ones beyond [`FORMER_BYTES_MAX`].
///
/// A snapshot that has lost its schema gets the next one. That reads its files too, because such a table only gains
/// columns.
pub(crate) fn trim(table: &mut Metadata) {
    let used = BTreeSet::from_iter(table.snapshots.iter().filter_map(|it| it.schema_id));
    let (mut kept, mut bytes) = (BTreeSet::from([table.current_schema_id]), 0);
    for schema in table.schemas.iter().rev() {
        if let Some(id) = id_of(schema).filter(|it| used.contains(it) && !kept.contains(it)) {
            bytes += schema.to_string().len();
            if bytes > FORMER_BYTES_MAX {
                break;
            }
            kept.insert(id);
        }
    }
    table.schemas.retain(|it| id_of(it).is_some_and(|it| kept.contains(&it)));
    for id in table.snapshots.iter_mut().filter_map(|it| it.schema_id.as_mut()) {
        *id = kept.range(*id..).next().copied().unwrap_or(table.current_schema_id);
    }
}

/// The schemas that a table with other writers can lose.
///
/// A commit under way has at least the schema of its parent, so only schemas before that of each snapshot are free.
/// One with a dropped column stays, because a delete file or a former partition spec may name that column.
pub(crate) fn unused(table: &Metadata) -> Vec<i32> {
    // `None` is the least, so a snapshot without a schema keeps all of them.
    let Some(oldest) = table.snapshots.iter().map(|it| it.schema_id).min().flatten() else {
        return Vec::new();
    };
    let current = BTreeSet::from_iter(table.schema().map(field_ids).unwrap_or_default());
    let if_free = |schema: &Json| {
        let id = id_of(schema).filter(|it| *it < oldest.min(table.current_schema_id))?;
        field_ids(schema).iter().all(|it| current.contains(it)).then_some(id)
    };
    table.schemas.iter().filter_map(if_free).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::Snapshot;
    use headwater_connector::json;

    fn table(schemas: &[&[i32]], doc_bytes: usize, snapshots: &[Option<i32>]) -> Metadata {
        let field = |id: &i32| json!({"id": id, "doc": "x".repeat(doc_bytes)});
        let schema = |(id, fields): (usize, &&[i32])| json!({"schema-id": id, "fields": Json::from_iter(fields.iter().map(field))});
        let snapshot = |id: &Option<i32>| Snapshot { schema_id: *id, ..Snapshot::default() };
        Metadata {
            current_schema_id: schemas.len() as i32 - 1,
            schemas: schemas.iter().enumerate().map(schema).collect(),
            snapshots: snapshots.iter().map(snapshot).collect(),
            ..Metadata::default()
        }
    }

    #[test]
    fn a_snapshot_keeps_its_schema_or_gets_the_next_one() {
        for (doc_bytes, schemas, snapshots) in [
            (0, vec![0, 2, 4], [0, 2]),
            (FORMER_BYTES_MAX / 2, vec![2, 4], [2, 2]),
            (FORMER_BYTES_MAX, vec![4], [4, 4]),
        ] {
            let mut table = table(&[&[1][..]; 5], doc_bytes, &[Some(0), Some(2)]);
            trim(&mut table);
            assert_eq!(Vec::from_iter(table.schemas.iter().filter_map(id_of)), schemas);
            assert!(table.snapshots.iter().map(|it| it.schema_id).eq(snapshots.map(Some)));
        }
    }

    #[test]
    fn a_shared_table_keeps_dropped_columns_and_the_schemas_of_commits_under_way() {
        let schemas: [&[i32]; 5] = [&[1], &[1, 2], &[1, 3], &[1, 3, 4], &[1, 3, 4, 5]];
        assert_eq!(unused(&table(&schemas, 0, &[Some(2)])), [0]);
        assert_eq!(unused(&table(&schemas, 0, &[Some(4)])), [0, 2, 3]);
        assert_eq!(unused(&table(&schemas, 0, &[Some(4), None])), [0; 0]);
        assert_eq!(unused(&table(&schemas, 0, &[])), [0; 0]);
    }
}
