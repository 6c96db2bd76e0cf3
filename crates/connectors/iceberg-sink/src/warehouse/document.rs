//! Creates, changes and encodes the metadata of a built-in table, as a REST catalog does. It has no I/O and no clock.
//!
//! Such a table has one partition spec, no sort order and no rollback.

use super::versions::logged_count;
use crate::catalog::NewTable;
use crate::metadata::{LogEntry, Metadata, Reference, Snapshot};
use crate::offsets::KEY_PREFIX;
use crate::retention::schemas::{self, id_of};
use headwater_connector::{Json, Properties, json};
use serde::{Deserialize, Serialize};

/// The property that marks a built-in table, with the version of its rules.
const FORMAT: (&str, &str) = ("headwater.catalog.version", "1");
/// Iceberg numbers partition fields from 1,000.
const NO_PARTITION_ID: i32 = 999;

/// The body of a commit in Iceberg's REST protocol.
#[derive(Deserialize)]
pub(super) struct Change {
    #[serde(default)]
    requirements: Vec<Requirement>,
    updates: Vec<Update>,
}

#[derive(Deserialize)]
#[serde(tag = "type", rename_all_fields = "kebab-case")]
enum Requirement {
    #[serde(rename = "assert-table-uuid")]
    Table { uuid: String },
    #[serde(rename = "assert-ref-snapshot-id")]
    Reference { r#ref: String, snapshot_id: Option<i64> },
    #[serde(rename = "assert-current-schema-id")]
    Schema { current_schema_id: i32 },
    #[serde(rename = "assert-last-assigned-field-id")]
    LastField { last_assigned_field_id: i32 },
    /// Only the built-in catalog has it.
    #[serde(rename = "assert-property")]
    Property { name: String, value: Option<String> },
}

#[derive(Deserialize)]
#[serde(tag = "action", rename_all = "kebab-case", rename_all_fields = "kebab-case")]
enum Update {
    AddSnapshot {
        snapshot: Json,
    },
    SetSnapshotRef {
        ref_name: String,
        #[serde(flatten)]
        reference: Reference,
    },
    RemoveSnapshots {
        snapshot_ids: Vec<i64>,
    },
    SetProperties {
        updates: Properties,
    },
    AddSchema {
        schema: Json,
    },
    SetCurrentSchema {
        schema_id: i32,
    },
}

impl Change {
    pub fn is_possible(&self, table: &Metadata) -> bool {
        self.requirements.iter().all(|it| match it {
            Requirement::Table { uuid } => table.table_uuid == *uuid,
            Requirement::Reference { r#ref, snapshot_id } => table.tip(r#ref) == *snapshot_id,
            Requirement::Schema { current_schema_id: id } => table.current_schema_id == *id,
            Requirement::LastField { last_assigned_field_id: id } => table.last_column_id == *id,
            Requirement::Property { name, value } => table.properties.get(name) == value.as_ref(),
        })
    }

    /// The version after `base`, which is stored in `base_file`.
    pub fn apply(
        &self,
        base: &Metadata,
        base_file: String,
        now_ms: i64,
    ) -> Result<Metadata, String> {
        let mut table = base.clone();
        table.last_updated_ms = now_ms.max(base.last_updated_ms);
        let log = table.metadata_log.get_or_insert_default();
        log.push(LogEntry { metadata_file: base_file, timestamp_ms: base.last_updated_ms });
        let ages = log.iter().rev().map(|it| table.last_updated_ms.saturating_sub(it.timestamp_ms));
        log.drain(..log.len().saturating_sub(logged_count(ages)));
        for update in &self.updates {
            update.apply(&mut table)?;
        }
        table.current_snapshot_id = table.refs.get("main").map(|it| it.snapshot_id);
        schemas::trim(&mut table);
        check(&table).map(|()| table)
    }
}

impl Update {
    fn apply(&self, table: &mut Metadata) -> Result<(), String> {
        match self {
            Self::AddSnapshot { snapshot } => {
                add_snapshot(table, Snapshot::deserialize(snapshot).map_err(|it| it.to_string())?)?;
            }
            Self::SetSnapshotRef { ref_name, reference } => {
                table.refs.insert(ref_name.clone(), reference.clone());
            }
            Self::RemoveSnapshots { snapshot_ids } => {
                table.snapshots.retain(|it| !snapshot_ids.contains(&it.snapshot_id));
            }
            Self::SetProperties { updates } => table.properties.extend(updates.clone()),
            Self::AddSchema { schema } => {
                if table.schemas.iter().any(|it| id_of(it) == id_of(schema)) {
                    return Err("the id of the new schema is taken".to_owned());
                }
                table.last_column_id = table.last_column_id.max(last_field_id(schema));
                table.schemas.push(schema.clone());
            }
            Self::SetCurrentSchema { schema_id: -1 } => {
                table.current_schema_id = table.schemas.last().and_then(id_of).unwrap_or(-1);
            }
            Self::SetCurrentSchema { schema_id } => table.current_schema_id = *schema_id,
        }
        Ok(())
    }
}

fn add_snapshot(table: &mut Metadata, new: Snapshot) -> Result<(), String> {
    if new.sequence_number <= table.last_sequence_number
        || table.snapshot(new.snapshot_id).is_some()
    {
        return Err("the id or the sequence number of the new snapshot is taken".to_owned());
    }
    // Only a rollback needs earlier offsets. Without them the history's size does not depend on the topic's partitions.
    let is_parent = |it: &&mut Snapshot| Some(it.snapshot_id) == new.parent_snapshot_id;
    if let Some(parent) = table.snapshots.iter_mut().rfind(is_parent) {
        let mut summary = parent.summary.to_properties();
        summary.retain(|name, _| !(name.starts_with(KEY_PREFIX) && new.summary.contains_key(name)));
        parent.summary = summary.into();
    }
    table.last_sequence_number = new.sequence_number;
    table.last_updated_ms = table.last_updated_ms.max(new.timestamp_ms);
    table.snapshots.push(new);
    Ok(())
}

fn last_field_id(schema: &Json) -> i32 {
    schemas::field_ids(schema).into_iter().max().unwrap_or(0)
}

/// The first version of a table.
pub(super) fn new_table(location: String, new: NewTable, random: u128, now_ms: i64) -> Metadata {
    let NewTable { schema, spec, mut properties } = new;
    properties.remove("format-version");
    properties.insert(FORMAT.0.to_owned(), FORMAT.1.to_owned());
    // A random UUID has the version 4 and the variant 2.
    let mut table_uuid = format!("{:032x}", random & !(0xf000_c000 << 48) | (0x4000_8000 << 48));
    for index in [20, 16, 12, 8] {
        table_uuid.insert(index, '-');
    }
    Metadata {
        format_version: 2,
        table_uuid,
        location,
        last_updated_ms: now_ms,
        last_column_id: last_field_id(&schema),
        current_schema_id: id_of(&schema).unwrap_or(0),
        schemas: vec![schema],
        default_spec_id: spec.spec_id,
        partition_specs: vec![spec],
        properties,
        metadata_log: Some(Vec::new()),
        ..Metadata::default()
    }
}

/// Whether a built-in catalog has created the table.
pub(crate) fn is_built_in(table: &Metadata) -> bool {
    table.properties.contains_key(FORMAT.0)
}

fn check(table: &Metadata) -> Result<(), String> {
    let has_snapshots = table.refs.values().all(|it| table.snapshot(it.snapshot_id).is_some())
        && table.refs.is_empty() == (table.last_sequence_number == 0)
        && table.current_snapshot_id == table.refs.get("main").map(|it| it.snapshot_id);
    if table.properties.get(FORMAT.0).is_none_or(|it| it != FORMAT.1) {
        Err("it is from another catalog, or from a later release".to_owned())
    } else if table.schema().is_none() || table.spec().is_none() || !has_snapshots {
        Err("it lacks its current schema, partition spec or snapshot".to_owned())
    } else {
        Ok(())
    }
}

/// Reads a metadata file of the table at `location`.
pub(super) fn decode(bytes: &[u8], location: &str) -> Result<Metadata, String> {
    let table: Metadata = serde_json::from_slice(bytes)
        .map_err(|it| format!("it is damaged at column {}", it.column()))?;
    check(&table)?;
    // A copy names the original's files, so its maintenance would remove those.
    if table.location != location {
        return Err(format!("it was copied or moved from the table at {}", table.location));
    }
    Ok(table)
}

/// Adds the fields that the specification requires and the sink does not read.
pub(super) fn encode(table: &Metadata) -> serde_json::Result<Vec<u8>> {
    #[derive(Serialize)]
    #[serde(rename_all = "kebab-case")]
    struct Document<'a> {
        #[serde(flatten)]
        table: &'a Metadata,
        last_partition_id: i32,
        default_sort_order_id: i32,
        sort_orders: Json,
        snapshot_log: Vec<Logged>,
    }

    #[derive(Serialize)]
    #[serde(rename_all = "kebab-case")]
    struct Logged {
        snapshot_id: i64,
        timestamp_ms: i64,
    }

    let logged =
        |it: &Snapshot| Logged { snapshot_id: it.snapshot_id, timestamp_ms: it.timestamp_ms };
    let mut snapshot_log = Vec::from_iter(table.ancestors("main").map(logged));
    snapshot_log.reverse();
    let fields = table.partition_specs.iter().flat_map(|it| &it.fields);
    serde_json::to_vec(&Document {
        table,
        last_partition_id: fields.map(|it| it.field_id).max().unwrap_or(NO_PARTITION_ID),
        default_sort_order_id: 0,
        sort_orders: json!([{"order-id": 0, "fields": []}]),
        snapshot_log,
    })
}
