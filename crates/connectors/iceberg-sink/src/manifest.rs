//! Writes and merges our manifests.
//!
//! Each entry is an Avro block of its own, so a merge copies entries without decoding them. A file's name starts with
//! the version of this form and a hash of its partition type. The sink rewrites and deletes no other manifest.

use crate::data_file::DataFile;
use crate::datum::{Bounds, Datum, put_optional, take_bytes, take_long};
use crate::layout::Layout;
use crate::manifest_list::{Manifest, Summary};
use crate::schema::{Kind, decimal_bytes};
use headwater_s3_sink::{avro_header, put_block, put_long};
use serde_json::{Value as Json, json};
use std::collections::BTreeMap;

pub(crate) const OURS: &str = "hw1-";

/// So many manifests of about the same count of files become one, or fewer if they fill it.
const MERGED_AT_ONCE: usize = 8;
/// A manifest of this size stays as it is. One commit merges less than twice as much.
pub(crate) const FULL_BYTES: i64 = 2 << 20;

pub(crate) const EXISTING: i64 = 0;
const ADDED: i64 = 1;
pub(crate) const DELETED: i64 = 2;

/// A committed file, with the snapshot that has added it.
pub(crate) struct Entry {
    pub snapshot_id: i64,
    pub sequence: i64,
    pub file: DataFile,
}

/// A manifest of ours, taken apart.
pub(crate) struct Blocks<'a> {
    /// The JSON of the table's schema.
    pub schema: &'a [u8],
    pub entries: Vec<&'a [u8]>,
}

impl<'a> Blocks<'a> {
    pub fn parse(bytes: &'a [u8]) -> Option<Self> {
        let rest = &mut bytes.strip_prefix(b"Obj\x01")?;
        let (mut schema, mut entries) = (None, Vec::new());
        for _ in 0..take_long(rest)? {
            if let (b"schema", value) = (take_bytes(rest)?, take_bytes(rest)?) {
                schema = Some(value);
            }
        }
        let marker = rest.split_off(..17)?.strip_prefix(&[0])?;
        while !rest.is_empty() {
            entries.push(take_long(rest).filter(|it| *it == 1).and_then(|_| take_bytes(rest))?);
            *rest = rest.strip_prefix(marker)?;
        }
        Some(Self { schema: schema?, entries })
    }
}

/// An Avro container without compression.
pub(crate) struct Container {
    pub bytes: Vec<u8>,
    marker: [u8; 16],
}

impl Container {
    pub fn new(schema: &Json, properties: &[(&str, String)], marker: u128) -> Self {
        let schema = schema.to_string();
        let mut all =
            vec![("avro.schema", schema.as_str()), ("avro.codec", "null"), ("format-version", "2")];
        all.extend(properties.iter().map(|it| (it.0, it.1.as_str())));
        Self::with_header(&all, marker)
    }

    pub fn with_header(header: &[(&str, &str)], marker: u128) -> Self {
        let marker = marker.to_le_bytes();
        Self { bytes: avro_header(header, &marker), marker }
    }

    pub fn add_block(&mut self, count: usize, records: &[u8]) {
        put_block(count, records, &self.marker, &mut self.bytes);
    }
}

pub(crate) fn required(id: i32, name: &str, kind: impl Into<Json>) -> Json {
    json!({"name": name, "type": kind.into(), "field-id": id})
}

pub(crate) fn optional(id: i32, name: &str, kind: impl Into<Json>) -> Json {
    json!({"name": name, "type": ["null", kind.into()], "default": null, "field-id": id})
}

pub(crate) fn record(name: &str, fields: &[Json]) -> Json {
    json!({"type": "record", "name": name, "fields": fields})
}

fn partition_type(layout: &Layout) -> Json {
    let fields = layout.spec.fields.iter().zip(&layout.parts).map(|(field, part)| {
        let name = format!("fixed_{}", field.field_id.unsigned_abs());
        let kind = match part.kind {
            Kind::Date => json!({"type": "int", "logicalType": "date"}),
            Kind::Time => json!({"type": "long", "logicalType": "time-micros"}),
            Kind::Timestamp | Kind::TimestampTz => {
                json!({"type": "long", "logicalType": "timestamp-micros", "adjust-to-utc": part.kind == Kind::TimestampTz})
            }
            Kind::Decimal { precision, scale } => json!({
                "type": "fixed", "name": name, "size": decimal_bytes(precision),
                "logicalType": "decimal", "precision": precision, "scale": scale,
            }),
            Kind::Uuid => json!({"type": "fixed", "name": name, "size": 16, "logicalType": "uuid"}),
            Kind::Fixed(size) => json!({"type": "fixed", "name": name, "size": size}),
            Kind::Binary => json!("bytes"),
            other => json!(other.to_string()),
        };
        optional(field.field_id, &avro_name(&field.name), kind)
    });
    record("r102", &Vec::from_iter(fields))
}

/// Escapes a name as Iceberg's Java library does.
fn avro_name(name: &str) -> String {
    let escape = |(index, letter): (usize, char)| match letter {
        '0'..='9' if index == 0 => format!("_{letter}"),
        _ if letter.is_ascii_alphanumeric() || letter == '_' => letter.to_string(),
        _ => format!("_x{:X}", u32::from(letter)),
    };
    name.chars().enumerate().map(escape).collect()
}

fn container(layout: &Layout, marker: u128) -> Container {
    let map = |id, name, key: i32, kind: &str| {
        let fields = [required(key, "key", "int"), required(key + 1, "value", kind)];
        let items = record(&format!("k{key}_v{}", key + 1), &fields);
        optional(id, name, json!({"type": "array", "logicalType": "map", "items": items}))
    };
    let file = [
        required(134, "content", "int"),
        required(100, "file_path", "string"),
        required(101, "file_format", "string"),
        required(102, "partition", partition_type(layout)),
        required(103, "record_count", "long"),
        required(104, "file_size_in_bytes", "long"),
        map(108, "column_sizes", 117, "long"),
        map(109, "value_counts", 119, "long"),
        map(110, "null_value_counts", 121, "long"),
        map(137, "nan_value_counts", 138, "long"),
        map(125, "lower_bounds", 126, "bytes"),
        map(128, "upper_bounds", 129, "bytes"),
        optional(
            132,
            "split_offsets",
            json!({"type": "array", "items": "long", "element-id": 133}),
        ),
    ];
    let entry = [
        required(0, "status", "int"),
        optional(1, "snapshot_id", "long"),
        optional(3, "sequence_number", "long"),
        optional(4, "file_sequence_number", "long"),
        required(2, "data_file", record("r2", &file)),
    ];
    let properties = [
        ("schema", layout.row.to_schema(layout.schema_id, &[]).to_string()),
        ("schema-id", layout.schema_id.to_string()),
        ("partition-spec", json!(layout.spec.fields).to_string()),
        ("partition-spec-id", layout.spec.spec_id.to_string()),
        ("content", "data".to_owned()),
    ];
    Container::new(&record("manifest_entry", &entry), &properties, marker)
}

/// The start of the names of all manifests that can be merged with those of this layout.
pub(crate) fn name_prefix(layout: &Layout) -> String {
    let fields = layout.spec.fields.iter().zip(&layout.parts);
    let text: String =
        fields.map(|(field, part)| format!("{} {};", field.field_id, part.kind)).collect();
    format!(
        "{OURS}{}-{:08x}-",
        layout.spec.spec_id,
        murmur3::murmur3_32_of_slice(text.as_bytes(), 0)
    )
}

/// The values of one partition field in a manifest.
#[derive(Clone, Default)]
struct Values {
    has_null: bool,
    has_nan: bool,
    bounds: Bounds,
}

fn summaries(layout: &Layout, values: Vec<Values>) -> Option<Vec<Summary>> {
    let summaries = layout.parts.iter().zip(values).map(|(part, it)| {
        let bounds = it.bounds.0.map(|it| (it.0.to_bound(part.kind), it.1.to_bound(part.kind)));
        let (lower, upper) = bounds.unzip();
        Summary { has_null: it.has_null, has_nan: Some(it.has_nan), lower, upper }
    });
    Some(summaries.collect())
}

fn put_head(status: i64, snapshot_id: i64, sequence: Option<i64>, out: &mut Vec<u8>) {
    put_long(status, out);
    for number in [Some(snapshot_id), sequence, sequence] {
        put_optional(number, out, put_long);
    }
}

/// A manifest that adds these files. `new` has its path and its snapshot.
pub(crate) fn of_files(
    layout: &Layout,
    files: &[DataFile],
    mut new: Manifest,
    marker: u128,
) -> (Manifest, Vec<u8>) {
    (new.added_files, new.added_rows) = (files.len() as i64, files.iter().map(|it| it.rows).sum());
    let id = new.snapshot_id;
    write(layout, ADDED, files.iter().map(|it| (it, id, None)), new, marker)
}

/// A manifest that keeps or deletes these files.
///
/// Deleted files get a manifest of their own. The next commit leaves it out, so [`merge`] never sees them.
pub(crate) fn of_entries(
    layout: &Layout,
    status: i64,
    entries: &[Entry],
    mut new: Manifest,
    marker: u128,
) -> (Manifest, Vec<u8>) {
    let rows = entries.iter().map(|it| it.file.rows).fold(0, i64::saturating_add);
    let deleted_by = (status == DELETED).then_some(new.snapshot_id);
    if deleted_by.is_some() {
        (new.deleted_files, new.deleted_rows) = (entries.len() as i64, rows);
    } else {
        (new.existing_files, new.existing_rows) = (entries.len() as i64, rows);
        new.min_sequence = entries.iter().map(|it| it.sequence).fold(new.min_sequence, i64::min);
    }
    let files = entries
        .iter()
        .map(|it| (&it.file, deleted_by.unwrap_or(it.snapshot_id), Some(it.sequence)));
    write(layout, status, files, new, marker)
}

/// Each file comes with its entry's snapshot id and sequence number.
fn write<'a>(
    layout: &Layout,
    status: i64,
    files: impl Iterator<Item = (&'a DataFile, i64, Option<i64>)>,
    mut new: Manifest,
    marker: u128,
) -> (Manifest, Vec<u8>) {
    let (mut out, mut values) =
        (container(layout, marker), vec![Values::default(); layout.parts.len()]);
    for (file, snapshot_id, sequence) in files {
        let mut entry = Vec::new();
        put_head(status, snapshot_id, sequence, &mut entry);
        entry.extend_from_slice(&file.entry);
        out.add_block(1, &entry);
        for (values, value) in values.iter_mut().zip(&file.partition) {
            match value {
                None => values.has_null = true,
                Some(value) if value.is_nan() => values.has_nan = true,
                Some(value) => values.bounds.include(value.clone()),
            }
        }
    }
    (new.length, new.partitions) = (out.bytes.len() as i64, summaries(layout, values));
    (new, out.bytes)
}

/// Takes the manifests out of `all` that the next commit should merge, if any.
///
/// A file is copied once for each power of [`MERGED_AT_ONCE`], until its manifest is full.
pub(crate) fn take_mergeable(all: &mut Vec<Manifest>, prefix: &str) -> Vec<Manifest> {
    let mut levels = BTreeMap::<u32, Vec<(usize, i64)>>::new();
    for (index, it) in all.iter().enumerate().rev() {
        if it.length < FULL_BYTES && it.name().starts_with(prefix) {
            let level = it.live_files().max(1).ilog(MERGED_AT_ONCE as i64);
            levels.entry(level).or_default().push((index, it.length));
        }
    }
    for level in levels.into_values() {
        let (mut chosen, mut bytes) = (Vec::new(), 0_i64);
        for (index, length) in level {
            chosen.push(index);
            bytes = bytes.saturating_add(length);
            if chosen.len() == MERGED_AT_ONCE || bytes >= FULL_BYTES {
                return chosen.into_iter().map(|index| all.remove(index)).collect();
            }
        }
    }
    Vec::new()
}

/// One manifest with the entries of these. The error is the path of a damaged one.
pub(crate) fn merge<'a>(
    layout: &Layout,
    sources: &'a [(Manifest, Vec<u8>)],
    mut new: Manifest,
    marker: u128,
) -> Result<(Manifest, Vec<u8>), &'a str> {
    let (mut out, mut values) =
        (container(layout, marker), vec![Values::default(); layout.parts.len()]);
    for (source, bytes) in sources {
        let is_whole = copy_entries(source, bytes, &mut out) == Some(source.live_files());
        if !is_whole || bytes.len() as i64 != source.length {
            return Err(&source.path);
        }
        let summaries = source.partitions.iter().flatten().zip(&layout.parts);
        for (values, (summary, part)) in values.iter_mut().zip(summaries) {
            values.has_null |= summary.has_null;
            values.has_nan |= summary.has_nan != Some(false);
            for bound in summary.lower.iter().chain(&summary.upper) {
                values.bounds.include(Datum::from_bound(part.kind, bound).ok_or(&*source.path)?);
            }
        }
        new.min_sequence = new.min_sequence.min(source.min_sequence);
        new.existing_files += source.live_files();
        new.existing_rows = new
            .existing_rows
            .saturating_add(source.added_rows)
            .saturating_add(source.existing_rows);
    }
    (new.length, new.partitions) = (out.bytes.len() as i64, summaries(layout, values));
    Ok((new, out.bytes))
}

/// Returns the count of entries. An added file keeps the sequence number of its commit, so later deletes still apply.
fn copy_entries(source: &Manifest, bytes: &[u8], out: &mut Container) -> Option<i64> {
    let (entries, mut added, mut copy) = (Blocks::parse(bytes)?.entries, Vec::new(), Vec::new());
    put_head(ADDED, source.snapshot_id, None, &mut added);
    for mut entry in entries.iter().copied() {
        copy.clear();
        match entry.strip_prefix(added.as_slice()) {
            Some(file) => {
                put_head(EXISTING, source.snapshot_id, Some(source.sequence), &mut copy);
                entry = file;
            }
            None if entry.first() == Some(&0) => {}
            None => return None,
        }
        copy.extend_from_slice(entry);
        out.add_block(1, &copy);
    }
    Some(entries.len() as i64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ten_thousand_commits_merge_little_and_leave_few_manifests() {
        let manifest =
            |added_files: i64, length: i64| Manifest { added_files, length, ..Manifest::default() };
        for (files, entry_bytes) in [(1, 160), (1, 400), (20, 400), (100, 660), (1000, 600)] {
            let (mut all, mut copied) = (Vec::new(), 0);
            for _ in 0..10_000 {
                let count: i64 =
                    take_mergeable(&mut all, "").iter().map(Manifest::live_files).sum();
                assert!(count * entry_bytes < 4 << 20, "{files} files a commit");
                if count > 0 {
                    all.insert(0, manifest(count, count * entry_bytes));
                }
                all.insert(0, manifest(files, files * entry_bytes));
                copied += count;
            }
            let total = 10_000 * files;
            assert_eq!(all.iter().map(Manifest::live_files).sum::<i64>(), total);
            assert!(copied <= 5 * total, "{copied} copies of {total} entries");
            let manifests_max = 32 + total * entry_bytes / (2 << 20);
            assert!(all.len() as i64 <= manifests_max, "{} manifests", all.len());
        }
    }
}
