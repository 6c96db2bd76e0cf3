//! Reads snapshots with the row readers of Avro and Parquet, and checks the rules of Iceberg's specification.

use crate::{Avro, avro, get, read};
use parquet::file::reader::{FileReader, SerializedFileReader};
use parquet::record::Field;
use serde_json::{Value as Json, json};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

/// It reads each file once, because files never change.
#[derive(Default)]
pub struct Reader {
    allows_removals: bool,
    scans: BTreeMap<i64, Scan>,
    entries: BTreeMap<PathBuf, Vec<Avro>>,
    /// The rows of each data file.
    pub rows: BTreeMap<PathBuf, Vec<Json>>,
}

#[derive(Clone, Default)]
pub struct Scan {
    /// Each with the id and the sequence number of the snapshot that has added it.
    pub data: BTreeMap<PathBuf, (i64, i64)>,
    metadata: Vec<PathBuf>,
}

pub fn path(location: &Avro) -> PathBuf {
    let Avro::String(location) = location else { panic!("{location:?}") };
    location.strip_prefix("file://").unwrap().into()
}

fn number(record: &Avro, name: &str) -> Option<i64> {
    match get(record, name) {
        Avro::Int(it) => Some((*it).into()),
        Avro::Long(it) => Some(*it),
        _ => None,
    }
}

impl Reader {
    pub fn allowing_removals() -> Self {
        Self { allows_removals: true, ..Self::default() }
    }

    /// All files that the table's snapshots use. It calls `check` with the rows of each snapshot that is new to it.
    pub fn used(&mut self, table: &Json, mut check: impl FnMut(Vec<&Json>)) -> BTreeSet<PathBuf> {
        let mut used = BTreeSet::new();
        for snapshot in table["snapshots"].as_array().unwrap() {
            let id = snapshot["snapshot-id"].as_i64().unwrap();
            if !self.scans.contains_key(&id) {
                let scan = self.scan(snapshot);
                check(scan.data.keys().flat_map(|it| &self.rows[it]).collect());
                self.scans.insert(id, scan);
            }
            let scan = &self.scans[&id];
            used.extend(scan.data.keys().chain(&scan.metadata).map(|it| it.as_os_str().to_owned()));
        }
        used.into_iter().map(PathBuf::from).collect()
    }

    pub fn scan(&mut self, snapshot: &Json) -> Scan {
        let own = (
            snapshot["snapshot-id"].as_i64().unwrap(),
            snapshot["sequence-number"].as_i64().unwrap(),
        );
        let list = snapshot["manifest-list"].as_str().unwrap().into();
        let mut scan = Scan { metadata: vec![path(&list)], ..Scan::default() };
        let (mut summary, mut deleted) = (BTreeMap::<String, i64>::new(), Vec::new());
        for manifest in avro(&list) {
            let location = get(&manifest, "manifest_path");
            scan.metadata.push(path(location));
            let mut counts = [(0, 0); 3];
            for entry in &*self.entries.entry(path(location)).or_insert_with(|| avro(location)) {
                let (status, file) =
                    (number(entry, "status").unwrap() as usize, get(entry, "data_file"));
                let inherited = number(&manifest, "sequence_number").filter(|_| status == 1);
                let sequence = number(entry, "sequence_number").or(inherited).unwrap();
                assert_eq!(number(entry, "file_sequence_number").or(inherited), Some(sequence));
                let (id, rows) =
                    (number(entry, "snapshot_id").unwrap(), number(file, "record_count").unwrap());
                counts[status] = (counts[status].0 + 1, counts[status].1 + rows);
                let mut count = |kind: &str, of_size: &str| {
                    *summary.entry(format!("{kind}-data-files")).or_default() += 1;
                    *summary.entry(format!("{kind}-records")).or_default() += rows;
                    *summary.entry(format!("{of_size}-files-size")).or_default() +=
                        number(file, "file_size_in_bytes").unwrap();
                };
                let at = path(get(file, "file_path"));
                if status == 2 {
                    assert_eq!(id, own.0);
                    count("deleted", "removed");
                    deleted.push((at, sequence));
                    continue;
                } else if id == own.0 {
                    assert_eq!((status, sequence), (1, own.1));
                    count("added", "added");
                }
                count("total", "total");
                assert!(number(&manifest, "min_sequence_number").unwrap() <= sequence);
                self.rows.entry(at.clone()).or_insert_with(|| read_rows(file));
                assert!(scan.data.insert(at, (id, sequence)).is_none());
            }
            let stated = |status: &str, unit: &str| {
                number(&manifest, &format!("{status}_{unit}_count")).unwrap()
            };
            assert_eq!(
                ["existing", "added", "deleted"]
                    .map(|it| (stated(it, "files"), stated(it, "rows"))),
                counts
            );
        }
        for (name, count) in &summary {
            assert_eq!(snapshot["summary"][name], count.to_string(), "{name}");
        }
        let operation = match (summary.get("added-records"), summary.get("deleted-records")) {
            (_, None) => "append",
            (added, deleted) if added == deleted || !self.allows_removals => {
                assert_eq!(added, deleted);
                "replace"
            }
            (None, _) => "delete",
            _ => "overwrite",
        };
        assert_eq!(snapshot["summary"]["operation"], operation);
        if let Some(parent) =
            snapshot["parent-snapshot-id"].as_i64().and_then(|it| self.scans.get(&it))
        {
            let mut kept = parent.data.clone();
            assert!(deleted.iter().all(|(at, sequence)| kept.remove(at).unwrap().1 == *sequence));
            assert!(scan.data.iter().filter(|it| *it.1 != own).eq(&kept));
        }
        scan
    }
}

/// Also checks the entry's partition, and its statistics of the column `f0`.
fn read_rows(entry: &Avro) -> Vec<Json> {
    let bytes = bytes::Bytes::from(read(get(entry, "file_path")));
    assert_eq!(number(entry, "file_size_in_bytes"), Some(bytes.len() as i64));
    let file = SerializedFileReader::new(bytes).unwrap();
    let rows = Vec::from_iter(
        file.get_row_iter(None).unwrap().map(|it| plain(&Field::Group(it.unwrap()))),
    );
    assert_eq!(number(entry, "record_count"), Some(rows.len() as i64));
    let sizes = Vec::from_iter(file.metadata().row_groups().iter().map(|it| it.total_byte_size()));
    assert!(sizes.len() as i64 <= 1 + sizes.iter().sum::<i64>() / (4 << 20), "{sizes:?}");
    assert!(sizes.iter().all(|it| *it < 20 << 20), "{sizes:?}");
    let columns = file.metadata().file_metadata().schema().get_fields();
    let Some(column) = columns.iter().find(|it| it.name() == "f0") else { return rows };
    let statistic = |name| {
        let Avro::Array(all) = get(entry, name) else { panic!("{name}") };
        let pair =
            all.iter().find(|it| number(it, "key") == Some(column.get_basic_info().id().into()))?;
        match get(pair, "value") {
            Avro::Bytes(it) => Some(signed(it.iter().rev()) as i64),
            _ => number(pair, "value"),
        }
    };
    let values = || rows.iter().filter_map(|it| it["f0"].as_i64());
    assert_eq!(
        (statistic("lower_bounds"), statistic("upper_bounds")),
        (values().min(), values().max())
    );
    assert_eq!(statistic("null_value_counts"), Some((rows.len() - values().count()) as i64));
    if let partition @ Avro::Record(fields) = get(entry, "partition")
        && let Some((name, _)) = fields.first()
    {
        let truncated = |row: &Json| row["f0"].as_i64().map(|it| it - it.rem_euclid(10));
        assert!(rows.iter().all(|it| truncated(it) == number(partition, name)));
    }
    rows
}

fn signed<'a>(mut bytes: impl Iterator<Item = &'a u8>) -> i128 {
    let first = i128::from(bytes.next().unwrap().cast_signed());
    bytes.fold(first, |sum, it| sum * 256 + i128::from(*it))
}

/// A struct lacks its null fields, so a row looks the same in each later schema.
fn plain(field: &Field) -> Json {
    match field {
        Field::Null => Json::Null,
        Field::Bool(it) => json!(it),
        Field::Int(it) => json!(it),
        Field::Long(it) | Field::TimestampMicros(it) => json!(it),
        Field::Float(it) => json!(f64::from(*it)),
        Field::Double(it) => json!(it),
        Field::Str(it) => json!(it),
        Field::Decimal(it) => json!(signed(it.data().iter()).to_string()),
        Field::ListInternal(it) => it.elements().iter().map(plain).collect(),
        Field::MapInternal(it) => {
            it.entries().iter().map(|it| json!([plain(&it.0), plain(&it.1)])).collect()
        }
        Field::Group(it) => {
            let fields = it.get_column_iter().map(|(name, it)| (name.clone(), plain(it)));
            fields.filter(|it| !it.1.is_null()).collect()
        }
        other => panic!("{other:?}"),
    }
}
