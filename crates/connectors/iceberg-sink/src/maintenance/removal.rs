//! Takes given data files out of a table in any catalog. It reads only manifests, which may be of any writer.
//!
//! A new manifest keeps the header of its source, so it loses no field that the sink does not know.

#[cfg(test)]
mod tests;

use super::entries::List;
use super::replace::{Attempt, Replacement};
use crate::append::{ATTEMPTS_MAX, backoff};
use crate::commit::Added;
use crate::datum::{take_bytes, take_long};
use crate::manifest::{Container, DELETED, EXISTING, OURS};
use crate::manifest_list::{Manifest, get};
use crate::metadata::Snapshot;
use crate::random;
use crate::table::{Shared, Table};
use apache_avro::Schema;
use apache_avro::types::Value;
use apache_avro::writer::datum::GenericDatumWriter;
use headwater_connector::Error;
use std::collections::{BTreeMap, BTreeSet};

impl Table {
    /// Commits a `delete` snapshot without these data files. It ignores those that the table lacks.
    pub async fn remove_files(
        &mut self,
        shared: &Shared,
        locations: &BTreeSet<String>,
    ) -> Result<(), Error> {
        let (mut removal, mut pauses) = (Replacement::without(locations.clone()), backoff());
        let mut error = self.interrupted("other writers keep changing it");
        for _ in 0..ATTEMPTS_MAX {
            match removal.attempt(self, shared).await {
                Ok(Attempt::Committed) => return Ok(()),
                Ok(Attempt::Outdated) => {
                    return Err(self.interrupted("another task has changed it"));
                }
                Ok(Attempt::Conflict) => {}
                Err(failure) if failure.is_transient() && !self.is_gone => error = failure,
                Err(failure) => return Err(failure),
            }
            tokio::time::sleep(pauses.next_pause()).await;
        }
        Err(error)
    }
}

/// Gives all manifests of the new snapshot, and the counts of the files that it removes.
pub(super) async fn upload_manifests(
    table: &Table,
    snapshot: &Snapshot,
    locations: &BTreeSet<String>,
) -> Result<(Vec<Manifest>, Added), Error> {
    let (mut all, mut counts) = (Vec::new(), Added::default());
    let Some(head) = table.metadata.head(&table.scope.branch) else { return Ok((all, counts)) };
    let sources = match table.is_built_in {
        true => List::of(head).read(&table.store).await?,
        false => table.read_list(&head.manifest_list).await?,
    };
    for source in sources.into_iter().filter(|it| it.live_files() > 0) {
        if source.content != 0 {
            all.push(source);
            continue;
        }
        let damaged = || table.unusable(format_args!("the manifest {} is damaged", source.path));
        let bytes = table.store.get(&source.path).await?;
        let parsed = Parsed::new(&bytes, &source).ok_or_else(damaged)?;
        let (deleted, existing): (Vec<_>, Vec<_>) =
            parsed.entries.iter().partition(|it| locations.contains(&it.location));
        if deleted.is_empty() {
            all.push(source);
            continue;
        }
        for it in &deleted {
            counts.files += 1;
            counts.rows = counts.rows.saturating_add(it.rows);
            counts.bytes = counts.bytes.saturating_add(it.bytes);
            tracing::warn!(
                table = &*table.name,
                file = it.location,
                rows = it.rows,
                "removing a data file"
            );
        }
        let parts = [(DELETED, deleted), (EXISTING, existing)];
        for (status, entries) in parts.into_iter().filter(|it| !it.1.is_empty()) {
            let mut new = describe(table, snapshot, &source, status, &entries)?;
            // Format 1 has no sequence numbers in its entries, so they inherit that of the list.
            if entries.iter().any(|it| get(&it.value, "sequence_number").is_none()) {
                new.sequence = source.sequence;
            }
            let content = parsed.encode(&entries, status, &source, snapshot, random()?);
            let content = content.ok_or_else(damaged)?;
            new.length = content.len() as i64;
            table.store.put(&new.path, content).await?;
            all.push(new);
        }
    }
    Ok((all, counts))
}

/// The list's entry for a part of `source`. The bounds of the whole still hold for it.
fn describe(
    table: &Table,
    snapshot: &Snapshot,
    source: &Manifest,
    status: i64,
    entries: &[&Entry],
) -> Result<Manifest, Error> {
    // The name of one of ours begins with its form, its spec and the hash of its partition type.
    let parts = if source.name().starts_with(OURS) { 3 } else { 0 };
    let prefix = String::from_iter(source.name().split_inclusive('-').take(parts));
    let id = table.file_id(snapshot.snapshot_id)?;
    let mut new = Manifest {
        path: format!("{}/{prefix}{id}.avro", table.folder("metadata")),
        spec_id: source.spec_id,
        sequence: snapshot.sequence_number,
        min_sequence: source.min_sequence,
        snapshot_id: snapshot.snapshot_id,
        partitions: source.partitions.clone(),
        ..Manifest::default()
    };
    let counts =
        (entries.len() as i64, entries.iter().map(|it| it.rows).fold(0, i64::saturating_add));
    match status {
        DELETED => (new.deleted_files, new.deleted_rows) = counts,
        _ => (new.existing_files, new.existing_rows) = counts,
    }
    Ok(new)
}

/// A manifest with its live entries.
struct Parsed<'a> {
    header: BTreeMap<&'a str, &'a str>,
    schema: Schema,
    entries: Vec<Entry>,
}

struct Entry {
    location: String,
    rows: i64,
    bytes: i64,
    value: Value,
}

impl<'a> Parsed<'a> {
    fn new(bytes: &'a [u8], source: &Manifest) -> Option<Self> {
        let reader = apache_avro::Reader::new(bytes).ok()?;
        let (schema, mut entries) = (reader.writer_schema().clone(), Vec::new());
        for value in reader {
            let value = value.ok()?;
            if *get(&value, "status")? != Value::Int(DELETED as i32) {
                let field = |name| get(get(&value, "data_file")?, name);
                let fields =
                    (field("file_path")?, field("record_count")?, field("file_size_in_bytes")?);
                let (Value::String(location), &Value::Long(rows), &Value::Long(bytes)) = fields
                else {
                    return None;
                };
                entries.push(Entry { location: location.clone(), rows, bytes, value });
            }
        }
        let is_whole = entries.len() as i64 == source.live_files();
        is_whole.then_some(Self { header: header(bytes)?, schema, entries })
    }

    /// Each entry gets the numbers that it has inherited from `source`.
    fn encode(
        &self,
        entries: &[&Entry],
        status: i64,
        source: &Manifest,
        snapshot: &Snapshot,
        marker: u128,
    ) -> Option<Vec<u8>> {
        let mut header = self.header.clone();
        header.insert("avro.codec", "null");
        let mut out = Container::with_header(&Vec::from_iter(header), marker);
        let writer = GenericDatumWriter::builder(&self.schema).build().ok()?;
        for entry in entries {
            let Value::Record(mut fields) = entry.value.clone() else { return None };
            let inherits = get(&entry.value, "status") != Some(&Value::Int(EXISTING as i32))
                || source.sequence == 0;
            for (name, value) in &mut fields {
                let is_null = matches!(value, Value::Union(_, it) if **it == Value::Null);
                let number = match name.as_str() {
                    "status" => status,
                    "snapshot_id" if status == DELETED => snapshot.snapshot_id,
                    "snapshot_id" if is_null => source.snapshot_id,
                    "sequence_number" | "file_sequence_number" if is_null && inherits => {
                        source.sequence
                    }
                    _ => continue,
                };
                *value = match value {
                    Value::Int(_) => Value::Int(number as i32),
                    Value::Union(..) => Value::Union(1, Box::new(Value::Long(number))),
                    _ => Value::Long(number),
                };
            }
            out.add_block(1, &writer.write_value_to_vec(Value::Record(fields)).ok()?);
        }
        Some(out.bytes)
    }
}

/// The metadata of an Avro container. The library gives its schema only without some of Iceberg's attributes.
fn header(bytes: &[u8]) -> Option<BTreeMap<&str, &str>> {
    let (rest, mut all) = (&mut bytes.strip_prefix(b"Obj\x01")?, BTreeMap::new());
    loop {
        let count = take_long(rest)?;
        if count == 0 {
            return Some(all);
        } else if count < 0 {
            let _block_bytes = take_long(rest)?;
        }
        for _ in 0..count.unsigned_abs() {
            let mut text = || str::from_utf8(take_bytes(rest)?).ok();
            all.insert(text()?, text()?);
        }
    }
}
