//! A captured table at one time: turns the cells of its rows into keys and values.

use crate::cell::Cell;
use crate::column::{Column, Definition, Kind};
use crate::converters::Conversion;
use crate::name::Name;
use crate::settings::Config;
use crate::task::Task;
use crate::values::Origin;
use headwater_connector::Error;
use headwater_debezium::envelope::Image;
use headwater_debezium::table::{self, Table};
use headwater_formats::{SchemaBuilder, Value};

/// A column that the key or the value has.
struct Used {
    /// Its place among the cells.
    place: usize,
    column: Column,
    conversion: Option<Conversion>,
    default: Option<Value>,
}

impl Used {
    fn value(&self, config: &Config, cell: Cell, origin: Origin) -> Option<Value> {
        let value = self.column.kind.value(config, cell, origin)?;
        Some(match self.conversion {
            Some(conversion) => conversion.apply(value),
            None => value,
        })
    }
}

pub(crate) struct Layout {
    pub table: Table,
    /// The values of `source.db` and `source.table`.
    pub names: [Value; 2],
    name: Name,
    used: Vec<Used>,
    /// Places in `used`.
    key: Vec<usize>,
}

impl Layout {
    pub(crate) fn new(
        task: &Task<'_>,
        name: &Name,
        definition: &Definition,
    ) -> Result<Self, Error> {
        task.note_topic(name, definition);
        let (config, common) = (task.config, &task.config.common);
        let key = task.key(name, definition);
        let mut used = Vec::new();
        for (place, column) in definition.columns.iter().enumerate() {
            let full_name = format!("{name}.{}", column.name);
            if !key.contains(&place) && !common.columns.allows(&full_name) {
                continue;
            }
            if column.kind == Kind::Unknown {
                return Err(Error::fatal(format!(
                    "the column {full_name} has an unknown type or character set: put it in column.exclude.list"
                )));
            }
            let is_boolean = column.is_boolean && task.server.shows_width(&column.kind);
            let conversion =
                config.converters.find(&full_name, &Column { is_boolean, ..column.clone() });
            let own = Used { place, column: column.clone(), conversion, default: None };
            let default = match &column.default {
                Cell::ZeroDate if !column.is_optional => column.kind.epoch(config),
                cell => own.value(config, cell.clone(), Origin::Query),
            };
            used.push(Used { default: default.filter(|it| !it.is_null()), ..own });
        }
        let key: Vec<_> =
            key.iter().filter_map(|place| used.iter().position(|it| it.place == *place)).collect();
        let names = [name.database.as_str().into(), name.table.as_str().into()];
        Ok(Self { table: describe(task, name, &used, &key)?, names, name: name.clone(), used, key })
    }

    /// The places of the columns that a snapshot must read.
    pub(crate) fn places(&self) -> impl Iterator<Item = usize> {
        self.used.iter().map(|it| it.place)
    }

    /// A column of the key whose values a query and the log print in different ways.
    pub(crate) fn key_column_with_two_forms(&self) -> Option<&str> {
        let mut key = self.key.iter().filter_map(|place| self.used.get(*place));
        let used = key.find(|it| matches!(it.column.kind, Kind::Json | Kind::Timestamp(1..)))?;
        Some(&used.column.name)
    }

    /// A required column becomes optional at its first null, so that no made-up value stands for it.
    pub(crate) fn values(
        &mut self,
        task: &Task<'_>,
        mut cells: Vec<Cell>,
        origin: Origin,
    ) -> Result<Vec<Value>, Error> {
        let (mut row, mut is_changed) = (Vec::with_capacity(self.used.len()), false);
        for used in &mut self.used {
            let value = match cells.get_mut(used.place).map(std::mem::take).unwrap_or_default() {
                Cell::ZeroDate if used.column.is_optional => Some(Value::Null),
                Cell::ZeroDate => {
                    used.default.clone().or_else(|| used.column.kind.epoch(task.config))
                }
                cell => used.value(task.config, cell, origin),
            };
            let column = &mut used.column;
            if value.is_none() {
                task.bad_value(&self.name, &column.name)?;
            }
            let value = value.unwrap_or_default();
            if value.is_null() && !column.is_optional {
                (column.is_optional, is_changed) = (true, true);
            }
            row.push(value);
        }
        if is_changed {
            self.table = describe(task, &self.name, &self.used, &self.key)?;
        }
        Ok(row)
    }

    pub(crate) fn image(&self, row: Vec<Value>) -> Image {
        Image { key: Some(self.table.key(&row)), value: self.table.value(row) }
    }
}

fn describe(task: &Task<'_>, name: &Name, used: &[Used], key: &[usize]) -> Result<Table, Error> {
    let mut columns = Vec::new();
    for Used { column, conversion, default, .. } in used {
        let mut schema = match conversion {
            Some(conversion) => SchemaBuilder::new(conversion.kind()),
            None => column.kind.schema(task.config)?,
        };
        if let Some(comment) = column.comment.as_ref().filter(|_| task.config.includes_comments) {
            schema = schema.doc(comment);
        }
        let schema = schema.set_optional(column.is_optional);
        columns.push(table::Column {
            name: &column.name,
            schema: schema.default_value(default.clone()).build()?,
            length: if let Kind::Text { length, .. } = column.kind { length } else { None },
        });
    }
    let parts = [name.database.as_str(), name.table.as_str()];
    Table::new((&task.config.common, &task.keys), parts, &columns, key, &task.source_schema)
}
