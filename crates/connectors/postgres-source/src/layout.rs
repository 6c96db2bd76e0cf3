//! A table at one time: turns the cells of its rows into keys and values.
//!
//! The log gives the columns and their types at the time of a change. The catalog adds `NOT NULL` and defaults as
//! they are now, but only to a column that still has its type.

use crate::catalog::{Definition, Known, Streamed};
use crate::columns;
use crate::fields::{Cell, malformed};
use crate::pgoutput::{Attribute, Old, Relation};
use crate::task::Task;
use crate::types::{Kind, Types};
use crate::wire::Row;
use headwater_connector::Error;
use headwater_debezium::envelope::{Change, Image};
use headwater_debezium::table::{Column, Table};
use headwater_formats::Value;
use headwater_postgres::quote_name;

/// A column that the key or the value has.
struct Used {
    /// Its place among the cells.
    place: usize,
    attribute: Attribute,
    kind: Kind,
    is_required: bool,
    default: Option<Value>,
}

pub(crate) struct Layout {
    pub table: Table,
    /// The values of `source.schema` and `source.table`.
    pub names: [Value; 2],
    pub definition: Definition,
    relation: Relation,
    used: Vec<Used>,
    /// Places in `used`.
    key: Vec<usize>,
}

impl Layout {
    pub(crate) fn new(
        task: &Task<'_>,
        relation: Relation,
        definition: Definition,
        types: &Types,
    ) -> Result<Self, Error> {
        let (config, name) = (task.config, format!("{}.{}", relation.schema, relation.name));
        let known = &definition.columns;
        let aligned = columns::align(&relation.columns, known);
        let key = key(task, &name, &relation, known, &aligned);
        task.hidden.lock().check(&config.common, &relation, &definition, &aligned)?;
        warn_of_generated(task, &name, known);
        let mut used = Vec::new();
        for (place, (attribute, now)) in relation.columns.iter().zip(&aligned).enumerate() {
            let full_name = format!("{name}.{}", attribute.name);
            let kind = types.kind(config, attribute.type_oid, attribute.modifier);
            if !key.contains(&place) {
                if !config.common.columns.allows(&full_name) {
                    continue;
                }
                if matches!(kind, Kind::Unknown(_)) && !config.includes_unknown {
                    task.warn(format!(
                        "the column {full_name} is left out, because its type is unknown: set \
                         include.unknown.datatypes=true, or exclude the column"
                    ));
                    continue;
                }
            }
            // If another column has the name now, the catalog is in doubt.
            let namesake = known.iter().find(|it| it.attribute.name == attribute.name);
            let now = now.filter(|now| {
                now.attribute.type_oid == attribute.type_oid && namesake.is_none_or(|it| it == *now)
            });
            let is_indexed = attribute.is_identity && relation.identity != b'f';
            used.push(Used {
                place,
                attribute: attribute.clone(),
                is_required: is_indexed || now.is_some_and(|now| now.is_required),
                // Debezium gives a domain no default.
                default: now
                    .filter(|_| !types.is_domain(attribute.type_oid))
                    .and_then(|now| kind.default(now.default.as_deref()?)),
                kind,
            });
        }
        let key: Vec<_> =
            key.iter().filter_map(|place| used.iter().position(|it| it.place == *place)).collect();
        let names = [relation.schema.as_str().into(), relation.name.as_str().into()];
        let table = table(task, &relation, &used, &key)?;
        Ok(Self { table, names, definition, relation, used, key })
    }

    /// The condition for the rows that a snapshot must read.
    pub(crate) fn filter(&self) -> &str {
        self.definition.filter.as_deref().unwrap_or("true")
    }

    /// The columns that a snapshot must read.
    pub(crate) fn columns(&self) -> impl Iterator<Item = &str> {
        self.used.iter().map(|it| it.attribute.name.as_str())
    }

    /// The place of a column among the cells.
    pub(crate) fn place(&self, name: &str) -> Option<usize> {
        self.relation.columns.iter().position(|column| column.name == name)
    }

    /// The place here of each column of `other`, if each has the same type here.
    pub(crate) fn places_of(&self, other: &Self) -> Option<Vec<usize>> {
        let place = |column: &Attribute| {
            self.relation.columns.iter().position(|own| {
                (&own.name, own.type_oid, own.modifier)
                    == (&column.name, column.type_oid, column.modifier)
            })
        };
        other.relation.columns.iter().map(place).collect()
    }

    /// Moves the cells of a query's row to their `places`. The other columns are null.
    pub(crate) fn arrange(&self, row: Row, places: &[Option<usize>]) -> Vec<Cell> {
        let mut cells = vec![Cell::Null; self.relation.columns.len()];
        for (cell, place) in row.0.into_iter().zip(places) {
            if let Some(own) = place.and_then(|place| cells.get_mut(place)) {
                *own = cell;
            }
        }
        cells
    }

    /// Whether the log lacks a large value that the row's record needs.
    pub(crate) fn lacks_value(&self, cells: &[Cell]) -> bool {
        self.used.iter().any(|it| matches!(cells.get(it.place), Some(Cell::Unchanged)))
    }

    /// A row of a snapshot.
    pub(crate) fn read(&mut self, task: &Task<'_>, cells: Vec<Cell>) -> Result<Image, Error> {
        let row = self.values(task, cells, true)?;
        Ok(self.image(row, true))
    }

    /// An insert, an update or a delete.
    pub(crate) fn change(
        &mut self,
        task: &Task<'_>,
        is_insert: bool,
        old: Option<Old>,
        new: Option<Vec<Cell>>,
    ) -> Result<Change, Error> {
        let is_identity =
            |place: &usize| self.used.get(*place).is_some_and(|it| it.attribute.is_identity);
        let has_old_key =
            old.as_ref().is_some_and(|old| old.is_whole) || self.key.iter().all(is_identity);
        // Both rows are read before a key is taken, because either may change the schemas.
        let old = old.map(|old| self.values(task, old.cells, old.is_whole)).transpose()?;
        let new = new.map(|cells| self.values(task, cells, true)).transpose()?;
        Ok(
            match (
                old.map(|row| self.image(row, has_old_key)),
                new.map(|row| self.image(row, true)),
            ) {
                (_, Some(new)) if is_insert => Change::Create(new),
                (old, Some(new)) => Change::Update(old, new),
                (Some(old), None) => {
                    if !has_old_key {
                        task.warn(format!(
                        "a delete in {0} has no key, because the log lacks the key's columns: run \
                         ALTER TABLE {0} REPLICA IDENTITY FULL",
                        self.table.name
                    ));
                    }
                    Change::Delete(old)
                }
                (None, None) => return Err(malformed()),
            },
        )
    }

    fn image(&self, row: Vec<Value>, has_key: bool) -> Image {
        Image { key: has_key.then(|| self.table.key(&row)), value: self.table.value(row) }
    }

    /// A required column becomes optional at its first null, so that no made-up value stands for it.
    fn values(
        &mut self,
        task: &Task<'_>,
        mut cells: Vec<Cell>,
        is_whole: bool,
    ) -> Result<Vec<Value>, Error> {
        if cells.len() != self.relation.columns.len() {
            return Err(malformed());
        }
        let (mut row, mut is_changed) = (Vec::with_capacity(self.used.len()), false);
        for used in &mut self.used {
            let cell = cells.get_mut(used.place).ok_or_else(malformed)?;
            let value = match std::mem::replace(cell, Cell::Null) {
                Cell::Text(text) => used.kind.value(text),
                Cell::Unchanged => used.kind.placeholder(&task.config.common.placeholder),
                Cell::Null if used.is_required && !is_whole => {
                    used.default.clone().or_else(|| used.kind.zero())
                }
                Cell::Null => Some(Value::Null),
            };
            if value.is_none() {
                task.bad_value(&self.table.name, &used.attribute.name)?;
            }
            let value = value.unwrap_or_default();
            if value.is_null() && used.is_required {
                (used.is_required, is_changed) = (false, true);
            }
            row.push(value);
        }
        if is_changed {
            self.table = table(task, &self.relation, &self.used, &self.key)?;
        }
        Ok(row)
    }
}

/// The places of the key's columns among the cells.
fn key(
    task: &Task<'_>,
    name: &str,
    relation: &Relation,
    known: &[Known],
    aligned: &[Option<&Known>],
) -> Vec<usize> {
    let names: Vec<_> = relation.columns.iter().map(|column| column.name.as_str()).collect();
    let custom = task.config.common.custom_key(name, &names);
    if !custom.is_empty() {
        return custom;
    }
    let mut indexed: Vec<_> = known.iter().filter(|it| it.key_place.is_some()).collect();
    indexed.sort_by_key(|it| it.key_place);
    let place = |known: &&Known| aligned.iter().position(|it| *it == Some(*known));
    let now: Vec<_> = indexed.iter().map(place).collect::<Option<_>>().unwrap_or_default();
    let flagged = relation.columns.iter().enumerate().filter(|(_, column)| column.is_identity);
    let then: Vec<_> = flagged.map(|(place, _)| place).collect();
    let is_same = now.len() == then.len() && then.iter().all(|place| now.contains(place));
    match relation.identity {
        // The log has the primary key of that time, but not the order of its columns.
        b'd' if !then.is_empty() && !is_same => then,
        b'i' if now.is_empty() => then,
        b'f' if now.is_empty() && (known.is_empty() || !indexed.is_empty()) => {
            task.warn(format!(
                "some changes of {name} have no key, because the table or its key has changed since, and the log \
                 names no key with REPLICA IDENTITY FULL: set message.key.columns"
            ));
            now
        }
        _ => now,
    }
}

fn warn_of_generated(task: &Task<'_>, name: &str, known: &[Known]) {
    let config = task.config;
    let names: Vec<_> = known.iter().map(|it| it.attribute.name.as_str()).collect();
    let custom = config.common.custom_key(name, &names);
    for (place, column) in
        known.iter().enumerate().filter(|it| it.1.streamed == Streamed::Generated)
    {
        let own = &column.attribute.name;
        let is_key = match custom.is_empty() {
            true => column.key_place.is_some(),
            false => custom.contains(&place),
        };
        let (effect, fix) = if is_key {
            (", which their key needs", "choose other columns with message.key.columns")
        } else if config.common.columns.allows(&format!("{name}.{own}")) {
            ("", "exclude the column")
        } else {
            continue;
        };
        task.warn(format!(
            "the changes lack the generated column {name}.{own}{effect}: {fix}, or for a stored column in \
             PostgreSQL 18 run ALTER PUBLICATION {} SET (publish_generated_columns = stored)",
            quote_name(&config.publication)
        ));
    }
}

fn table(
    task: &Task<'_>,
    relation: &Relation,
    used: &[Used],
    key: &[usize],
) -> Result<Table, Error> {
    let mut columns = Vec::new();
    for used in used {
        let schema = used.kind.schema()?.set_optional(!used.is_required);
        columns.push(Column {
            name: &used.attribute.name,
            schema: schema.default_value(used.default.clone()).build()?,
            length: if let Kind::Text(length) | Kind::Trimmed(length) = used.kind {
                length
            } else {
                None
            },
        });
    }
    let names = [relation.schema.as_str(), relation.name.as_str()];
    Table::new((&task.config.common, &task.keys), names, &columns, key, &task.source_schema)
}
