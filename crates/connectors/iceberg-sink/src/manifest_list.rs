//! Reads the manifest list of any writer, and writes ours.

use crate::datum::{put_array, put_optional};
use crate::manifest::{Container, optional, record, required};
use crate::metadata::Snapshot;
use apache_avro::types::Value;
use headwater_s3_sink::{put_bytes, put_long};
use serde_json::json;

/// An entry of the list.
#[derive(Clone, Debug, Default)]
pub(crate) struct Manifest {
    pub path: String,
    pub length: i64,
    pub spec_id: i64,
    /// 0 for data, and 1 for deletes.
    pub content: i64,
    pub sequence: i64,
    pub min_sequence: i64,
    pub snapshot_id: i64,
    pub added_files: i64,
    pub existing_files: i64,
    pub deleted_files: i64,
    pub added_rows: i64,
    pub existing_rows: i64,
    pub deleted_rows: i64,
    pub partitions: Option<Vec<Summary>>,
    pub key_metadata: Option<Vec<u8>>,
}

/// The values of one partition field in a manifest.
#[derive(Clone, Debug)]
pub(crate) struct Summary {
    pub has_null: bool,
    pub has_nan: Option<bool>,
    pub lower: Option<Vec<u8>>,
    pub upper: Option<Vec<u8>>,
}

/// The numbers after the path: id, name and type.
const NUMBERS: [(i32, &str, &str); 12] = [
    (501, "manifest_length", "long"),
    (502, "partition_spec_id", "int"),
    (517, "content", "int"),
    (515, "sequence_number", "long"),
    (516, "min_sequence_number", "long"),
    (503, "added_snapshot_id", "long"),
    (504, "added_files_count", "int"),
    (505, "existing_files_count", "int"),
    (506, "deleted_files_count", "int"),
    (512, "added_rows_count", "long"),
    (513, "existing_rows_count", "long"),
    (514, "deleted_rows_count", "long"),
];

impl Manifest {
    pub fn name(&self) -> &str {
        self.path.rsplit('/').next().unwrap_or_default()
    }

    pub fn live_files(&self) -> i64 {
        self.added_files.saturating_add(self.existing_files)
    }

    fn parse(entry: &Value) -> Option<Self> {
        let number = |name: &str| match get(entry, name)? {
            Value::Int(it) => Some(i64::from(*it)),
            Value::Long(it) => Some(*it),
            _ => None,
        };
        // Older writers have other names for the counts of files.
        let files = |state| {
            number(&format!("{state}_files_count"))
                .or_else(|| number(&format!("{state}_data_files_count")))
        };
        let Value::String(path) = get(entry, "manifest_path")? else { return None };
        let partitions = match get(entry, "partitions") {
            Some(Value::Array(all)) => Some(all.iter().map(summary).collect::<Option<_>>()?),
            _ => None,
        };
        Some(Self {
            path: path.clone(),
            length: number("manifest_length")?,
            spec_id: number("partition_spec_id")?,
            // A list from before an upgrade to format 2 lacks these three.
            content: number("content").unwrap_or(0),
            sequence: number("sequence_number").unwrap_or(0),
            min_sequence: number("min_sequence_number").unwrap_or(0),
            snapshot_id: number("added_snapshot_id")?,
            added_files: files("added")?,
            existing_files: files("existing")?,
            deleted_files: files("deleted")?,
            added_rows: number("added_rows_count")?,
            existing_rows: number("existing_rows_count")?,
            deleted_rows: number("deleted_rows_count")?,
            partitions,
            key_metadata: bytes(entry, "key_metadata"),
        })
    }

    fn put(&self, out: &mut Vec<u8>) {
        put_bytes(self.path.as_bytes(), out);
        let place = [
            self.length,
            self.spec_id,
            self.content,
            self.sequence,
            self.min_sequence,
            self.snapshot_id,
        ];
        let files = [self.added_files, self.existing_files, self.deleted_files];
        let rows = [self.added_rows, self.existing_rows, self.deleted_rows];
        place.into_iter().chain(files).chain(rows).for_each(|it| put_long(it, out));
        put_optional(self.partitions.as_deref(), out, |all, out| {
            put_array(all, out, |it, out| {
                out.push(it.has_null.into());
                put_optional(it.has_nan, out, |it, out| out.push(it.into()));
                put_optional(it.lower.as_deref(), out, put_bytes);
                put_optional(it.upper.as_deref(), out, put_bytes);
            });
        });
        put_optional(self.key_metadata.as_deref(), out, put_bytes);
    }
}

pub(crate) fn get<'a>(record: &'a Value, name: &str) -> Option<&'a Value> {
    let Value::Record(fields) = record else { return None };
    match &fields.iter().find(|it| it.0 == name)?.1 {
        Value::Union(_, value) => Some(value),
        value => Some(value),
    }
}

pub(crate) fn bytes(record: &Value, name: &str) -> Option<Vec<u8>> {
    let Value::Bytes(bytes) = get(record, name)? else { return None };
    Some(bytes.clone())
}

fn summary(record: &Value) -> Option<Summary> {
    let flag = |name| match get(record, name)? {
        Value::Boolean(it) => Some(*it),
        _ => None,
    };
    let (lower, upper) = (bytes(record, "lower_bound"), bytes(record, "upper_bound"));
    Some(Summary { has_null: flag("contains_null")?, has_nan: flag("contains_nan"), lower, upper })
}

pub(crate) fn read(bytes: &[u8]) -> Result<Vec<Manifest>, String> {
    let entries = apache_avro::Reader::new(bytes).map_err(|it| it.to_string())?;
    let parse = |it: Value| Manifest::parse(&it).ok_or_else(|| "an entry lacks a field".to_owned());
    entries.map(|it| it.map_err(|it| it.to_string()).and_then(parse)).collect()
}

pub(crate) fn of_snapshot(snapshot: &Snapshot, manifests: &[Manifest], marker: u128) -> Vec<u8> {
    let properties = [
        ("snapshot-id", snapshot.snapshot_id.to_string()),
        ("parent-snapshot-id", json!(snapshot.parent_snapshot_id).to_string()),
        ("sequence-number", snapshot.sequence_number.to_string()),
    ];
    write(manifests, &properties, marker)
}

fn write(manifests: &[Manifest], properties: &[(&str, String)], marker: u128) -> Vec<u8> {
    let summary = [
        required(509, "contains_null", "boolean"),
        optional(518, "contains_nan", "boolean"),
        optional(510, "lower_bound", "bytes"),
        optional(511, "upper_bound", "bytes"),
    ];
    let summaries = json!({"type": "array", "items": record("r508", &summary), "element-id": 508});
    let mut fields = vec![required(500, "manifest_path", "string")];
    fields.extend(NUMBERS.map(|(id, name, kind)| required(id, name, kind)));
    fields.extend([optional(507, "partitions", summaries), optional(519, "key_metadata", "bytes")]);
    let mut out = Container::new(&record("manifest_file", &fields), properties, marker);
    let mut records = Vec::new();
    manifests.iter().for_each(|it| it.put(&mut records));
    if !manifests.is_empty() {
        out.add_block(manifests.len(), &records);
    }
    out.bytes
}
