//! The parts of a table's metadata that the sink reads.

use headwater_connector::{Json, Properties};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::value::{RawValue, to_raw_value};
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

/// The JSON of a snapshot's ids and times, with its entry in the snapshot log.
const SNAPSHOT_BYTES: usize = 240;

#[derive(Clone, Default, Deserialize, Serialize)]
#[serde(rename_all = "kebab-case", default)]
pub(crate) struct Metadata {
    pub format_version: i32,
    pub table_uuid: String,
    pub location: String,
    pub last_sequence_number: i64,
    pub last_updated_ms: i64,
    pub last_column_id: i32,
    pub current_schema_id: i32,
    pub schemas: Vec<Json>,
    pub default_spec_id: i32,
    pub partition_specs: Vec<Spec>,
    pub properties: Properties,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub current_snapshot_id: Option<i64>,
    pub snapshots: Vec<Snapshot>,
    pub refs: BTreeMap<String, Reference>,
    /// The earlier versions, oldest first.
    pub metadata_log: Option<Vec<LogEntry>>,
    /// An expired ancestor of the connector's branch: its own last snapshot there, or else the oldest that is known.
    #[serde(skip)]
    pub expired: Option<Snapshot>,
}

#[derive(Clone, Deserialize, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct LogEntry {
    pub metadata_file: String,
    #[serde(default)]
    pub timestamp_ms: i64,
}

#[derive(Clone, Default, PartialEq, Deserialize, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Spec {
    pub spec_id: i32,
    pub fields: Vec<SpecField>,
}

#[derive(Clone, PartialEq, Deserialize, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct SpecField {
    pub source_id: i32,
    /// Only format 1 may lack it.
    #[serde(default)]
    pub field_id: i32,
    pub name: String,
    pub transform: String,
}

#[derive(Clone, Default, Deserialize, Serialize)]
#[serde(rename_all = "kebab-case", default)]
pub(crate) struct Snapshot {
    pub snapshot_id: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub parent_snapshot_id: Option<i64>,
    pub sequence_number: i64,
    pub timestamp_ms: i64,
    pub manifest_list: String,
    pub summary: Summary,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub schema_id: Option<i32>,
}

impl Snapshot {
    /// Whether it has taken rows out of the table.
    pub fn is_removal(&self) -> bool {
        self.summary.get("operation").is_some_and(|it| it == "delete" || it == "overwrite")
    }

    /// Its approximate size in a metadata file.
    pub fn bytes(&self) -> usize {
        SNAPSHOT_BYTES + self.manifest_list.len() + self.summary.text().len()
    }
}

/// A snapshot's summary as shared JSON text, because a table has thousands and the sink reads few. Each access parses.
#[derive(Clone, Default)]
pub(crate) struct Summary(Option<Arc<RawValue>>);

impl Summary {
    pub fn get(&self, name: &str) -> Option<String> {
        self.to_properties().remove(name)
    }

    pub fn contains_key(&self, name: &str) -> bool {
        self.get(name).is_some()
    }

    pub fn to_properties(&self) -> Properties {
        let all: BTreeMap<String, Json> = serde_json::from_str(self.text()).unwrap_or_default();
        let text = |value| if let Json::String(text) = value { text } else { value.to_string() };
        all.into_iter().map(|(name, value)| (name, text(value))).collect()
    }

    fn text(&self) -> &str {
        self.0.as_deref().map_or("", RawValue::get)
    }
}

impl From<Properties> for Summary {
    fn from(properties: Properties) -> Self {
        Self(to_raw_value(&properties).ok().map(Arc::from))
    }
}

impl Serialize for Summary {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.0.as_deref().serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Summary {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(Self(Some(Box::<RawValue>::deserialize(deserializer)?.into())))
    }
}

/// A branch or a tag.
#[derive(Clone, Deserialize, Serialize)]
pub(crate) struct Reference {
    #[serde(rename = "snapshot-id")]
    pub snapshot_id: i64,
    /// Its type and its rules of retention, which a commit must repeat.
    #[serde(flatten)]
    pub rest: BTreeMap<String, Json>,
}

impl Metadata {
    /// The snapshot that a branch names, if the branch exists.
    pub fn tip(&self, branch: &str) -> Option<i64> {
        let current = self.current_snapshot_id.filter(|it| branch == "main" && *it != -1);
        self.refs.get(branch).map(|it| it.snapshot_id).or(current)
    }

    /// The parent of the branch's next snapshot. A new branch starts from `main`.
    pub fn head(&self, branch: &str) -> Option<&Snapshot> {
        let id = self.tip(branch).or_else(|| self.tip("main"))?;
        self.snapshot(id)
    }

    pub fn snapshot(&self, id: i64) -> Option<&Snapshot> {
        self.snapshots.iter().rfind(|it| it.snapshot_id == id)
    }

    /// The head and its ancestors, as far as they have not expired, and then `expired`.
    pub fn ancestors(&self, branch: &str) -> impl Iterator<Item = &Snapshot> {
        // Most catalogs list a parent just before its child, and most callers stop at the head.
        let (mut earlier, all) = (self.snapshots.iter().rev().skip(1), OnceLock::new());
        let index = || BTreeMap::from_iter(self.snapshots.iter().map(|it| (it.snapshot_id, it)));
        let parent = move |child: &&Snapshot| {
            let id = child.parent_snapshot_id?;
            let next = earlier.next().filter(|it| it.snapshot_id == id);
            next.or_else(|| all.get_or_init(index).get(&id).copied())
        };
        std::iter::successors(self.head(branch), parent)
            .take(self.snapshots.len())
            .chain(&self.expired)
    }

    pub fn schema(&self) -> Option<&Json> {
        let id = Json::from(self.current_schema_id);
        self.schemas.iter().find(|it| it.get("schema-id") == Some(&id))
    }

    pub fn spec(&self) -> Option<&Spec> {
        self.partition_specs.iter().find(|it| it.spec_id == self.default_spec_id)
    }
}
