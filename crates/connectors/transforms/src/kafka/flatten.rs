//! `Flatten`, which lifts nested fields to the top under joined names.

use crate::cache::Plans;
use crate::data::{Entries, Row, Side, at, entries, like};
use crate::error::{Result, failure};
use crate::plugin::{Built, Transform, WITH_DEFAULTS, maybe_empty};
use headwater_connector::formats::limits::SCHEMA_DEPTH_MAX;
use headwater_connector::formats::{Schema, Type, Value};
use headwater_connector::{ByteString, Data, Record, Setting, Settings};
use std::collections::BTreeMap;

const DELIMITER: Setting = Setting::text("delimiter", "The text between the names.").or(".");
pub(crate) const SETTINGS: &[Setting] = &[DELIMITER, WITH_DEFAULTS];

/// The most bytes of all joined names. Long names and shared types multiply when they are joined.
const NAME_BYTES_MAX: usize = 16 << 20;

/// The bytes that each field counts beside its name.
const FIELD_BYTES: usize = 64;

pub(crate) struct Flatten {
    side: Side,
    delimiter: String,
    with_defaults: bool,
    plans: Plans<(Level, Schema)>,
}

/// One struct of the nested schema.
struct Level {
    row: Row,
    /// For each field, its level if it is a struct.
    inner: Vec<Option<Level>>,
    /// The count of flat fields that it gives.
    width: usize,
}

pub(crate) fn build(settings: &Settings, side: Side) -> Built {
    let flatten = Flatten::new(side, maybe_empty(settings, DELIMITER).unwrap_or_default());
    Ok(Box::new(Flatten { with_defaults: settings.flag(WITH_DEFAULTS), ..flatten }))
}

impl Flatten {
    pub fn new(side: Side, delimiter: &str) -> Self {
        Self {
            side,
            delimiter: delimiter.to_owned(),
            with_defaults: false,
            plans: Plans::default(),
        }
    }
}

impl Transform for Flatten {
    fn apply(&mut self, record: &mut Record) -> Result<bool> {
        let Data { schema, value, .. } = self.side.of(record);
        let mut namer = Namer { delimiter: &self.delimiter, bytes: 0 };
        match schema {
            _ if value.is_null() => {}
            None => {
                let mut flat = Flat::default();
                flat.add(std::mem::take(entries(value)?), "", 0, &mut namer)?;
                *value = Value::Map(flat.entries);
            }
            Some(schema) => {
                let (level, flat) = self.plans.get(schema, || {
                    let mut fields = Vec::new();
                    let (is_optional, default) = (schema.is_optional(), schema.default_value());
                    let with_defaults = self.with_defaults;
                    let top = Parent { name: "", is_optional, default, with_defaults, depth: 0 };
                    let level = Level::new(schema, top, &mut namer, &mut fields)?;
                    let flat = like(schema, Type::Struct);
                    let flat = fields.into_iter().fold(flat, |flat, it| flat.field(it.0, it.1));
                    Ok((level, flat.build()?))
                })?;
                let mut values = Vec::with_capacity(level.width);
                level.add(value, &mut values)?;
                (*schema, *value) = (flat.clone(), Value::Struct(values));
            }
        }
        Ok(true)
    }
}

struct Namer<'a> {
    delimiter: &'a str,
    bytes: usize,
}

impl Namer<'_> {
    fn join(&mut self, parent: &str, name: &str, depth: usize) -> Result<String> {
        let delimiter = if parent.is_empty() { "" } else { self.delimiter };
        self.bytes += FIELD_BYTES + parent.len() + delimiter.len() + name.len();
        if depth > SCHEMA_DEPTH_MAX {
            return Err(failure!("it is recursive, or nests more than {SCHEMA_DEPTH_MAX} levels"));
        }
        if self.bytes > NAME_BYTES_MAX {
            return Err(failure!("the flat fields take more than {NAME_BYTES_MAX} bytes"));
        }
        Ok([parent, delimiter, name].concat())
    }
}

/// An object without a schema. If two names become one, the last value counts.
#[derive(Default)]
struct Flat {
    entries: Entries,
    positions: BTreeMap<ByteString, usize>,
}

impl Flat {
    fn add(
        &mut self,
        all: Entries,
        parent: &str,
        depth: usize,
        namer: &mut Namer<'_>,
    ) -> Result<()> {
        for (key, value) in all {
            let name = key.as_str().ok_or_else(|| failure!("a key of the map is not a string"))?;
            let name = ByteString::from(namer.join(parent, name, depth)?);
            if let Value::Map(inner) = value {
                self.add(inner, &name, depth + 1, namer)?;
                continue;
            }
            let position = *self.positions.entry(name.clone()).or_insert(self.entries.len());
            match self.entries.get_mut(position) {
                Some((_, old)) => *old = value,
                None => self.entries.push((name.into(), value)),
            }
        }
        Ok(())
    }
}

#[derive(Clone, Copy)]
struct Parent<'a> {
    name: &'a str,
    is_optional: bool,
    default: Option<&'a Value>,
    with_defaults: bool,
    depth: usize,
}

impl Level {
    fn new(
        schema: &Schema,
        parent: Parent<'_>,
        namer: &mut Namer<'_>,
        flat: &mut Vec<(String, Schema)>,
    ) -> Result<Self> {
        let (row, start, mut inner) =
            (Row::new(schema, parent.with_defaults)?, flat.len(), Vec::new());
        for field in schema.fields() {
            let (name, own) =
                (namer.join(parent.name, field.name(), parent.depth)?, field.schema());
            let is_optional = parent.is_optional || own.is_optional();
            let default = own.default_value().or(match parent.default {
                Some(Value::Struct(defaults)) => Some(at(defaults, field.index())),
                _ => None,
            });
            inner.push(match own.kind() {
                Type::Struct => {
                    let this = Parent {
                        name: &name,
                        is_optional,
                        default,
                        depth: parent.depth + 1,
                        ..parent
                    };
                    Some(Self::new(&own, this, namer, flat)?)
                }
                Type::Map => return Err(failure!("a map cannot be flattened").in_field(&name)),
                _ => {
                    let leaf = own.to_builder().set_optional(is_optional);
                    flat.push((name, leaf.default_value(default.cloned()).build()?));
                    None
                }
            });
        }
        Ok(Self { row, inner, width: flat.len() - start })
    }

    fn add(&self, value: &mut Value, flat: &mut Vec<Value>) -> Result<()> {
        if value.is_null() {
            flat.resize(flat.len() + self.width, Value::Null);
            return Ok(());
        }
        for (value, inner) in self.row.open(value)?.iter_mut().zip(&self.inner) {
            match inner {
                Some(level) => level.add(value, flat)?,
                None => flat.push(std::mem::take(value)),
            }
        }
        Ok(())
    }
}
