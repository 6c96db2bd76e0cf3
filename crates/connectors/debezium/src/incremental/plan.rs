//! The unfinished snapshots, and their form in an offset.
//!
//! The list of tables has Debezium's form, so either connector can take over from the other. Debezium stores its place
//! in the first table as a serialized Java object. This connector has a field of its own for that place, and a
//! connector that finds only the other's field starts the table again.

use headwater_connector::{Error, Json, json};
use std::collections::VecDeque;

const TABLES: &str = "incremental_snapshot_collections";
const TABLE: &str = "incremental_snapshot_collections_id";
const CONDITION: &str = "incremental_snapshot_collections_additional_condition";
const PLACE: &str = "incremental_snapshot_headwater";
const VERSION: u64 = 1;
/// Each offset has the whole list, and must fit into one record.
pub(super) const LIST_BYTES_MAX: usize = 256 << 10;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Wanted {
    pub table: String,
    pub condition: Option<String>,
}

#[derive(Debug, Default)]
pub(super) struct Plan {
    pub tables: VecDeque<Wanted>,
    /// The source's place in the first table, and the number of rows that it has sent of that table.
    pub cursor: Option<Json>,
    pub rows: u64,
    /// The cursor has values that must not reach an offset.
    pub is_cursor_secret: bool,
    pub is_paused: bool,
}

impl Plan {
    pub(super) fn load(offset: &Json) -> Result<Self, Error> {
        let unknown = |field| {
            Error::fatal(format!(
                "the offset's {field} has an unknown form: use the version that wrote it, or store the offset \
                 without the fields incremental_snapshot_* and send the signal again"
            ))
        };
        let field = |name| offset.get(name).filter(|it| !it.is_null());
        let Some(list) = field(TABLES) else { return Ok(Self::default()) };
        let tables = list.as_str().and_then(tables).ok_or_else(|| unknown(TABLES))?;
        let Some(place) = field(PLACE).filter(|_| !tables.is_empty()) else {
            return Ok(Self { tables, ..Self::default() });
        };
        let place = place.as_str().and_then(|text| serde_json::from_str::<Json>(text).ok());
        let place = place.filter(|it| it.get("version").is_some_and(|it| *it == VERSION));
        let place = place.ok_or_else(|| unknown(PLACE))?;
        Ok(Self {
            tables,
            cursor: place.get("cursor").filter(|it| !it.is_null()).cloned(),
            rows: place.get("rows").and_then(Json::as_u64).unwrap_or_default(),
            is_cursor_secret: false,
            is_paused: place.get("paused").is_some_and(|it| it == true),
        })
    }

    pub(super) fn store(&self, offset: &mut Json) {
        let Some(fields) = offset.as_object_mut().filter(|_| !self.tables.is_empty()) else {
            return;
        };
        let list: Json = self.tables.iter().map(Wanted::entry).collect();
        let (cursor, rows) =
            if self.is_cursor_secret { (None, 0) } else { (self.cursor.as_ref(), self.rows) };
        let place =
            json!({"version": VERSION, "cursor": cursor, "rows": rows, "paused": self.is_paused});
        fields.insert(TABLES.to_owned(), list.to_string().into());
        fields.insert(PLACE.to_owned(), place.to_string().into());
    }

    /// Adds all of the tables or none. A snapshot that has not begun serves each signal that asks for it.
    pub(super) fn add(&mut self, new: Vec<Wanted>) -> Result<(), String> {
        let size = |wanted: &Wanted| wanted.entry().to_string().len();
        let (count, begun) = (self.tables.len(), usize::from(self.cursor.is_some()));
        let mut bytes: usize = self.tables.iter().map(size).sum();
        for wanted in new {
            if !self.tables.iter().skip(begun).any(|own| *own == wanted) {
                bytes += size(&wanted);
                self.tables.push_back(wanted);
            }
            if bytes > LIST_BYTES_MAX {
                self.tables.truncate(count);
                return Err(format!(
                    "the list of waiting tables would exceed {LIST_BYTES_MAX} bytes; ask for fewer at a time"
                ));
            }
        }
        Ok(())
    }
}

impl Wanted {
    fn entry(&self) -> Json {
        json!({TABLE: self.table, CONDITION: self.condition})
    }
}

/// Debezium before 2.0 wrote the names between commas.
fn tables(list: &str) -> Option<VecDeque<Wanted>> {
    if !list.starts_with('[') {
        let names = list.split(',').filter(|name| !name.is_empty());
        return Some(names.map(|name| Wanted { table: name.into(), condition: None }).collect());
    }
    let wanted = |entry: &Json| {
        let condition = match entry.get(CONDITION) {
            None | Some(Json::Null) => None,
            Some(condition) => Some(condition.as_str()?).filter(|it| !it.trim().is_empty()),
        };
        let table = entry.get(TABLE)?.as_str()?.to_owned();
        Some(Wanted { table, condition: condition.map(str::to_owned) })
    };
    serde_json::from_str::<Vec<Json>>(list).ok()?.iter().map(wanted).collect()
}
