//! Decides whether a table has room for another column. A field without one goes into its struct's JSON column.
//!
//! The keys of a JSON object may be ids, and each new column stores the whole schema again. So fields without a schema
//! have the lowest limits.

use super::place::{KEY_FIELD, Role, Scope};
use crate::evolve::{FIELDS_MAX, PATH_BYTES_MAX};
use crate::item::{GENERATION, Item, KAFKA_COLUMN};
use crate::schema::Field;

/// Fields with a schema may pass [`FIELDS_MAX`] by so many, and those of `_kafka` by twice as many.
const FIELDS_RESERVE: usize = 500;
/// The fields in all columns of the record's key.
const KEY_FIELDS_MAX: usize = 64;

// The limits for fields without a schema.
const TABLE_COLUMNS_MAX: usize = 500;
const STRUCT_COLUMNS_MAX: usize = 256;
const NAME_BYTES_MAX: usize = 255;
/// The paths of all fields. Each data file repeats them.
const ALL_PATHS_BYTES_MAX: usize = 256 << 10;
/// After so many changes of the schema, a struct takes only [`ID_COLUMNS_MAX`] names that look like ids.
const USUAL_CHANGES_MAX: i32 = 32;
const ID_COLUMNS_MAX: usize = 32;
/// A longer name looks like an id.
const USUAL_NAME_BYTES_MAX: usize = 48;
/// The table's stored schemas, if each had the size of the current one.
const SCHEMAS_BYTES_MAX: usize = 4 << 20;
/// The JSON of a field without its name.
const FIELD_BYTES: usize = 60;

/// The parts of a row that count towards the limits.
#[derive(Clone, Copy, Default)]
pub(crate) struct Size {
    fields: usize,
    key_fields: usize,
    path_bytes: usize,
}

impl Size {
    pub fn of(row: &Field) -> Self {
        let mut size = Self::default();
        for column in &row.children {
            size.add(column, 0, Role::of(column).field() == Some(KEY_FIELD));
        }
        size
    }

    pub(super) fn add(&mut self, column: &Field, prefix_bytes: usize, is_key: bool) {
        if Role::of(column) != Role::Rest {
            let path_bytes = prefix_bytes + column.name.len();
            self.fields += 1;
            self.key_fields += usize::from(is_key);
            self.path_bytes += path_bytes;
            column.children.iter().for_each(|it| self.add(it, path_bytes + 1, is_key));
        }
    }
}

/// The results of a table's earlier changes of its schema.
#[derive(Clone, Copy, Default, PartialEq)]
pub(crate) struct Changes {
    are_many: bool,
    /// The stored schemas have their greatest size, until some expire.
    pub(super) are_full: bool,
    /// The catalog stores no docs, so the key's columns would look like those of a field.
    pub(super) drop_docs: bool,
}

impl Changes {
    pub fn new(row: &Field, schema_id: i32, stored_schemas: usize) -> Self {
        let size = Size::of(row);
        let schema_bytes = size.fields * FIELD_BYTES + size.path_bytes;
        let generation = row.child(KAFKA_COLUMN).and_then(|it| it.child(GENERATION));
        Self {
            are_many: schema_id >= USUAL_CHANGES_MAX,
            are_full: stored_schemas.saturating_mul(schema_bytes) > SCHEMAS_BYTES_MAX,
            drop_docs: generation.is_some_and(|it| it.doc.is_none()),
        }
    }
}

impl Scope<'_> {
    pub(super) fn has_room(&self, parent: &Field, name: &str, item: Item<'_>) -> bool {
        if self.is_key && self.size.key_fields >= KEY_FIELDS_MAX {
            return false;
        } else if self.is_whole_key() {
            return true;
        }
        let fields_max = match item {
            _ if self.is_kafka || matches!(item, Item::Kafka(..)) => {
                FIELDS_MAX + 2 * FIELDS_RESERVE
            }
            Item::Value(None, _) if !self.takes_undeclared(parent, name) => 0,
            Item::Value(None, _) => FIELDS_MAX,
            _ => FIELDS_MAX + FIELDS_RESERVE,
        };
        self.size.fields < fields_max
            && !name.is_empty()
            && self.path_bytes + name.len() <= PATH_BYTES_MAX
    }

    fn takes_undeclared(&self, parent: &Field, name: &str) -> bool {
        let is_crowded = match self.depth {
            // A wide record gets all its columns at once.
            0 => parent.children.get(TABLE_COLUMNS_MAX - 1).is_some_and(|it| it.id != 0),
            _ => parent.children.len() >= STRUCT_COLUMNS_MAX,
        };
        let mut ids = parent.children.iter().filter(|it| it.id != 0 && is_like_id(&it.name));
        let is_refused = is_crowded
            || self.changes.are_full
            || name.len() > NAME_BYTES_MAX
            || self.size.path_bytes >= ALL_PATHS_BYTES_MAX
            || self.changes.are_many && is_like_id(name) && ids.nth(ID_COLUMNS_MAX - 1).is_some();
        !is_refused
    }
}

fn is_like_id(name: &str) -> bool {
    name.len() > USUAL_NAME_BYTES_MAX || name.bytes().filter(u8::is_ascii_digit).nth(1).is_some()
}
