//! Steps on structs, maps and schemas that many transforms share.

use crate::error::{Result, failure};
use headwater_connector::formats::{Field, Schema, SchemaBuilder, Type, Value};
use headwater_connector::{ByteString, Data, Record};

/// The part of a record on which a transform works.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Side {
    Key,
    Value,
}

impl Side {
    pub fn of(self, record: &mut Record) -> &mut Data {
        match self {
            Self::Key => &mut record.key,
            Self::Value => &mut record.value,
        }
    }
}

pub(crate) type Entries = Vec<(Value, Value)>;

/// The entries of an object without a schema.
pub(crate) fn entries(value: &mut Value) -> Result<&mut Entries> {
    match value {
        Value::Map(entries) => Ok(entries),
        other => Err(failure!("expected an object, found {}", other.type_name())),
    }
}

/// The value of the last entry `name`. JSON may repeat a name, and the last one counts.
pub(crate) fn entry<'a>(entries: &'a Entries, name: &str) -> &'a Value {
    let found = entries.iter().rfind(|(key, _)| key.as_str() == Some(name));
    found.map_or(&Value::Null, |(_, value)| value)
}

/// Sets the entry `name`, and removes its repeats, so that no old value stays behind.
pub(crate) fn put(entries: &mut Entries, name: &ByteString, value: Value) {
    let mut value = Some(value);
    entries.retain_mut(|(key, old)| {
        key.as_str() != Some(&**name) || value.take().map(|new| *old = new).is_some()
    });
    entries.extend(value.map(|value| (name.clone().into(), value)));
}

/// The field `name` of a struct.
pub(crate) fn field<'a>(schema: &'a Schema, name: &str) -> Result<Field<'a>> {
    schema.field(name).ok_or_else(|| failure!("the {schema} has no field {name}"))
}

/// The value at `index`, or null.
pub(crate) fn at(values: &[Value], index: usize) -> &Value {
    values.get(index).unwrap_or(&Value::Null)
}

/// Takes the value at `index`, and leaves null.
pub(crate) fn take(values: &mut [Value], index: usize) -> Value {
    values.get_mut(index).map(std::mem::take).unwrap_or_default()
}

/// Opens the values of one struct schema.
pub(crate) struct Row {
    width: usize,
    defaults: Vec<(usize, Value)>,
}

impl Row {
    /// [`Row::open`] replaces null by the field's default, in an optional field only with `with_defaults`.
    pub fn new(schema: &Schema, with_defaults: bool) -> Result<Self> {
        if schema.kind() != Type::Struct {
            return Err(failure!("expected a struct, found {schema}"));
        }
        let default = |it: Field<'_>| Some((it.index(), it.schema().default_value()?.clone()));
        let filled = schema.fields().filter(|it| with_defaults || !it.schema().is_optional());
        let defaults = filled.filter_map(default).collect();
        Ok(Self { width: schema.fields().len(), defaults })
    }

    pub fn open<'a>(&self, value: &'a mut Value) -> Result<&'a mut Vec<Value>> {
        let Value::Struct(values) = value else {
            return Err(failure!("expected a struct, found {}", value.type_name()));
        };
        if values.len() != self.width {
            return Err(failure!("expected {} fields, found {}", self.width, values.len()));
        }
        for (index, default) in &self.defaults {
            if let Some(value @ Value::Null) = values.get_mut(*index) {
                *value = default.clone();
            }
        }
        Ok(values)
    }
}

/// A required schema of `kind` with the name, version, doc and parameters of `schema`.
pub(crate) fn like(schema: &Schema, kind: Type) -> SchemaBuilder {
    let mut builder = SchemaBuilder::new(kind);
    if let Some(name) = schema.name() {
        builder = builder.name(name);
    }
    if let Some(version) = schema.version() {
        builder = builder.version(version);
    }
    if let Some(doc) = schema.doc() {
        builder = builder.doc(doc);
    }
    schema
        .parameters()
        .iter()
        .fold(builder, |builder, (name, value)| builder.parameter(name, value))
}

/// Adds `fields` to `builder`.
pub(crate) fn with_fields<'a>(
    builder: SchemaBuilder,
    fields: impl IntoIterator<Item = Field<'a>>,
) -> SchemaBuilder {
    fields
        .into_iter()
        .fold(builder, |builder, it| builder.field(it.name(), it.schema().into_owned()))
}

/// Keeps the values whose flag is set.
pub(crate) fn keep(values: &mut Vec<Value>, flags: &[bool]) {
    let mut flags = flags.iter();
    values.retain(|_| flags.next() == Some(&true));
}
