//! One schema and one partition spec of a table. It takes records apart into Parquet's columns.
//!
//! The columns have the form that the S3 sink's column writer takes: each entry has a byte for the repetition level,
//! one for the definition level, and then the value.

use crate::convert::{self, INT_DIGITS, LONG_DIGITS, can_convert, misfit};
use crate::datum::{Datum, put_optional};
use crate::evolve::{Evolution, double_name, needs_double, wider};
use crate::exact::{Changes, Scope, Size};
use crate::item::{Item, Rules};
use crate::metadata::Spec;
use crate::partition::Apply;
use crate::schema::{Field, Kind, decimal_bytes};
use headwater_connector::Json;
use headwater_connector::internal::Transform;
use headwater_formats::{FormatError, Schema, Value};
use parquet::basic::{LogicalType, Repetition, TimeUnit, Type as Physical};
use parquet::errors::ParquetError;
use parquet::schema::types::{Type, TypePtr};
use std::sync::{Arc, OnceLock};

/// A partition's values stand in each manifest, so they must be short.
const PARTITION_BYTES_MAX: usize = 4096;

pub(crate) struct Layout {
    pub row: Field,
    pub schema_id: i32,
    pub spec: Spec,
    pub parquet: TypePtr,
    pub leaves: Vec<Leaf>,
    pub parts: Vec<Part>,
    /// See [`Rules::converts`].
    pub converts: bool,
    pub changes: Changes,
    size: Size,
    /// The cached fact `current_rows`.
    pub current_rows: OnceLock<Option<Json>>,
}

/// A column of Parquet.
pub(crate) struct Leaf {
    pub id: i32,
    /// The names from the row down, with dots between them.
    pub path: String,
    pub kind: Kind,
    pub is_repeated: bool,
    /// Its values have a length before them.
    has_length: bool,
}

/// A field of the partition spec.
pub(crate) struct Part {
    pub kind: Kind,
    transform: Transform,
    column: usize,
}

/// The current record, ready to be appended to a file. Its buffers are reused.
#[derive(Default)]
pub(crate) struct Row {
    pub columns: Vec<Vec<u8>>,
    pub partition: Vec<Option<Datum>>,
    /// The partition in Avro.
    pub key: Vec<u8>,
    /// For each struct that is being written, the fields that it has got.
    seen: Vec<bool>,
    /// The lengths of some columns before a write that may be undone.
    lengths: Vec<usize>,
}

#[derive(Clone, Copy, Default)]
pub(crate) struct Levels {
    pub repetition: u8,
    pub definition: u8,
    /// The count of lists and maps around the value.
    depth: u8,
}

impl Levels {
    /// The levels of a value of `field` that is not null.
    pub fn inside(self, field: &Field) -> Self {
        Self { definition: self.definition + u8::from(!field.is_required), ..self }
    }

    /// The levels of an entry of a list or a map.
    pub fn entry(self, index: usize) -> Self {
        Self {
            repetition: if index == 0 { self.repetition } else { self.depth + 1 },
            definition: self.definition + 1,
            depth: self.depth + 1,
        }
    }

    /// Appends an entry. With a constant length the copy needs no call.
    #[inline]
    fn put<const N: usize>(self, value: [u8; N], out: &mut Vec<u8>) {
        out.extend_from_slice(&[self.repetition, self.definition]);
        out.extend_from_slice(&value);
    }
}

impl Layout {
    pub fn new(mut row: Field, schema_id: i32, spec: Spec) -> Result<Self, String> {
        let mut leaves = Vec::new();
        let fields = row.children.iter_mut().map(|it| plan(it, "", false, &mut leaves));
        let fields = fields.collect::<Result<_, _>>();
        let parquet =
            fields.and_then(|it| Type::group_type_builder("table").with_fields(it).build());
        let parquet = Arc::new(parquet.map_err(|it| it.to_string())?);
        let parts = spec.fields.iter().map(|field| {
            let part = Transform::parse(&field.transform).and_then(|transform| {
                match leaves
                    .iter()
                    .enumerate()
                    .find(|it| it.1.id == field.source_id && !it.1.is_repeated)
                {
                    Some((column, leaf)) => {
                        Some(Part { kind: transform.result(leaf.kind)?, transform, column })
                    }
                    None => (transform == Transform::Void).then_some(Part {
                        kind: Kind::Int,
                        transform,
                        column: 0,
                    }),
                }
            });
            part.ok_or_else(|| {
                format!(
                    "the transform {} does not fit the partition field {}",
                    field.transform, field.name
                )
            })
        });
        let parts = parts.collect::<Result<_, _>>()?;
        let (size, changes) = (Size::of(&row), Changes::default());
        Ok(Self {
            row,
            schema_id,
            spec,
            parquet,
            leaves,
            parts,
            converts: false,
            changes,
            size,
            current_rows: OnceLock::new(),
        })
    }

    /// Adds the facts of the table that its schema does not show.
    pub fn of_table(self, converts: bool, changes: Changes) -> Self {
        Self { converts, changes, ..self }
    }

    /// Fills `row`. If the schema may evolve, a record that calls for a change fails too.
    pub fn encode(&self, item: Item<'_>, rules: Rules, row: &mut Row) -> Result<(), FormatError> {
        row.columns.resize_with(self.leaves.len(), Vec::new);
        row.columns.iter_mut().for_each(Vec::clear);
        row.seen.clear();
        row.partition.clear();
        row.key.clear();
        if rules.is_exact {
            let rules = Rules { converts: self.converts, ..rules };
            let scope = Scope::of_row(item, rules, self.size, self.changes);
            row.put_exact_struct(&self.row, item, Levels::default(), &scope)?;
        } else {
            row.put_struct(&self.row, item, Levels::default(), rules)?;
        }
        for part in &self.parts {
            let source = self.leaves.get(part.column).zip(row.columns.get(part.column));
            let source =
                source.filter(|_| part.transform != Transform::Void).and_then(|(leaf, entry)| {
                    let bytes = entry.get(2..).filter(|it| !it.is_empty())?;
                    let bytes = bytes.get(if leaf.has_length { 4 } else { 0 }..)?;
                    Some((leaf, Datum::from_plain(leaf.kind, bytes)?))
                });
            let value = source.map(|(leaf, value)| {
                let out_of_range =
                    || FormatError::value("its partition is out of range").in_field(&leaf.path);
                part.transform.apply(leaf.kind, value).ok_or_else(out_of_range)
            });
            let value = value.transpose()?;
            put_optional(value.as_ref(), &mut row.key, |it, out| it.put_avro(part.kind, out));
            row.partition.push(value);
        }
        if row.key.len() > PARTITION_BYTES_MAX {
            return Err(FormatError::value(format_args!(
                "its partition has more than {PARTITION_BYTES_MAX} bytes"
            )));
        }
        Ok(())
    }
}

fn plan(
    field: &mut Field,
    parent: &str,
    is_repeated: bool,
    leaves: &mut Vec<Leaf>,
) -> Result<TypePtr, ParquetError> {
    let path =
        if parent.is_empty() { field.name.clone() } else { format!("{parent}.{}", field.name) };
    let (first, kind) = (leaves.len(), field.kind);
    let repetition = if field.is_required { Repetition::REQUIRED } else { Repetition::OPTIONAL };
    let layout = if kind.is_nested() {
        let is_repeated = is_repeated || kind != Kind::Struct;
        let fields = field.children.iter_mut().map(|it| plan(it, &path, is_repeated, leaves));
        let mut fields: Vec<_> = fields.collect::<Result<_, _>>()?;
        let (logical, inner) = match kind {
            Kind::List => Some((LogicalType::List, "list")),
            Kind::Map => Some((LogicalType::Map, "key_value")),
            _ => None,
        }
        .unzip();
        if let Some(inner) = inner {
            let inner = Type::group_type_builder(inner).with_repetition(Repetition::REPEATED);
            fields = vec![Arc::new(inner.with_fields(fields).build()?)];
        }
        let group = Type::group_type_builder(&field.name).with_repetition(repetition);
        group.with_id(Some(field.id)).with_logical_type(logical).with_fields(fields).build()?
    } else {
        let column = |physical, logical| {
            let column =
                Type::primitive_type_builder(&field.name, physical).with_id(Some(field.id));
            column.with_repetition(repetition).with_logical_type(logical)
        };
        let fixed =
            |length, logical| column(Physical::FIXED_LEN_BYTE_ARRAY, logical).with_length(length);
        let column = match kind {
            Kind::Boolean => column(Physical::BOOLEAN, None),
            Kind::Int => column(Physical::INT32, None),
            Kind::Long => column(Physical::INT64, None),
            Kind::Float => column(Physical::FLOAT, None),
            Kind::Double => column(Physical::DOUBLE, None),
            Kind::Date => column(Physical::INT32, Some(LogicalType::Date)),
            Kind::Time => column(Physical::INT64, Some(LogicalType::time(false, TimeUnit::MICROS))),
            Kind::Timestamp | Kind::TimestampTz => {
                let logical = LogicalType::timestamp(kind == Kind::TimestampTz, TimeUnit::MICROS);
                column(Physical::INT64, Some(logical))
            }
            Kind::Decimal { precision, scale } => {
                let (digits, scale) = (precision.cast_signed(), scale.cast_signed());
                let logical = Some(LogicalType::decimal(scale, digits));
                let column = match precision {
                    ..=INT_DIGITS => column(Physical::INT32, logical),
                    _ if precision <= LONG_DIGITS => column(Physical::INT64, logical),
                    _ => fixed(decimal_bytes(precision) as i32, logical),
                };
                column.with_precision(digits).with_scale(scale)
            }
            Kind::String => column(Physical::BYTE_ARRAY, Some(LogicalType::String)),
            Kind::Uuid => fixed(16, Some(LogicalType::Uuid)),
            Kind::Fixed(length) => fixed(length.into(), None),
            _ => column(Physical::BYTE_ARRAY, None),
        }
        .build()?;
        let has_length = matches!(
            column.get_physical_type(),
            Physical::BYTE_ARRAY | Physical::FIXED_LEN_BYTE_ARRAY
        );
        leaves.push(Leaf { id: field.id, path, kind, is_repeated, has_length });
        column
    };
    field.columns = first..leaves.len();
    Ok(Arc::new(layout))
}

impl Row {
    fn put(
        &mut self,
        field: &Field,
        item: Item<'_>,
        at: Levels,
        rules: Rules,
    ) -> Result<(), FormatError> {
        if rules.evolves
            && item.schema_if_empty().is_some_and(|it| Evolution::lacks_field(field, it, rules))
        {
            return Err(FormatError::value("its schema has a field without a column"));
        }
        if item.is_null() {
            return self.put_null(field, at);
        }
        let at = at.inside(field);
        let (schema, value) = match item {
            _ if field.kind == Kind::Struct => return self.put_struct(field, item, at, rules),
            Item::Value(schema, value) => (schema, value),
            _ => return Err(misfit(field.kind, "struct")),
        };
        match (field.children.as_slice(), value) {
            ([], _) => {
                if rules.evolves && wider(field.kind, schema, value).is_some()
                    || rules.is_exact && !can_convert(field.kind, schema, value)
                {
                    return Err(misfit(field.kind, value.type_name()));
                }
                let column = self.column(field)?;
                column.extend([at.repetition, at.definition]);
                convert::put(field.kind, schema, value, column)?;
            }
            ([_], Value::Array(items)) if items.is_empty() => self.mark(field, at),
            ([_, _], Value::Map(entries)) if entries.is_empty() => self.mark(field, at),
            ([element], Value::Array(items)) => {
                let schema = schema.and_then(Schema::value_schema);
                for (index, value) in items.iter().enumerate() {
                    let item = Item::Value(schema.as_deref(), value);
                    self.put(element, item, at.entry(index), rules)
                        .map_err(|it| it.at_index(index))?;
                }
            }
            ([keys, values], Value::Map(entries)) => {
                let of_keys = schema.and_then(Schema::key_schema);
                let of_values = schema.and_then(Schema::value_schema);
                // Iceberg cannot change a map's keys.
                let fixed = Rules { evolves: false, ..rules };
                for (index, (key, value)) in entries.iter().enumerate() {
                    self.put(keys, Item::Value(of_keys.as_deref(), key), at.entry(index), fixed)?;
                    self.put(
                        values,
                        Item::Value(of_values.as_deref(), value),
                        at.entry(index),
                        rules,
                    )?;
                }
            }
            _ => return Err(misfit(field.kind, value.type_name())),
        }
        Ok(())
    }

    fn put_struct(
        &mut self,
        field: &Field,
        item: Item<'_>,
        at: Levels,
        rules: Rules,
    ) -> Result<(), FormatError> {
        let (first, mut next) = (self.open_struct(field), 0);
        item.each_field(rules, &mut |name, item| {
            // Fields mostly come in the order of the columns.
            let is_named = |it: &(usize, &Field)| rules.is_same(&it.1.name, name);
            let usual = field.children.get(next).map(|it| (next, it)).filter(is_named);
            if usual.is_some_and(|it| self.put_plain(it.1, item, at)) {
                next += 1;
                return self.claim(first + next - 1).map_err(|it| it.in_field(name));
            }
            let mut found = usual.or_else(|| {
                let all = field.children.iter().enumerate();
                all.clone().skip(next).chain(all.take(next)).find(is_named)
            });
            if found.is_some_and(|it| needs_double(it.1, item, rules)) {
                let name = double_name(name);
                found =
                    field.children.iter().enumerate().find(|it| rules.is_same(&it.1.name, &name));
            }
            let outcome = match found {
                Some((index, child)) => {
                    next = index + 1;
                    self.claim(first + index).and_then(|()| self.put(child, item, at, rules))
                }
                None if rules.evolves && Evolution::tells_type(item, rules) => {
                    Err(FormatError::value("the table has no such column"))
                }
                None => Ok(()),
            };
            outcome.map_err(|it| it.in_field(name))
        })?;
        self.close_struct(field, first, at)
    }

    /// Converts and writes the item, or leaves the row as it was.
    pub fn put_or_undo(&mut self, field: &Field, item: Item<'_>, at: Levels, rules: Rules) -> bool {
        let open = self.seen.len();
        self.lengths.clear();
        self.lengths.extend(
            self.columns.get(field.columns.clone()).unwrap_or_default().iter().map(Vec::len),
        );
        let is_written = self.put(field, item, at, rules).is_ok();
        if !is_written {
            let own = self.columns.iter_mut().skip(field.columns.start);
            own.zip(&self.lengths).for_each(|(column, length)| column.truncate(*length));
            self.seen.truncate(open);
        }
        is_written
    }

    /// The short path for most values: it writes the item if that has the column's type and no further meaning.
    #[inline]
    pub fn put_plain(&mut self, field: &Field, item: Item<'_>, at: Levels) -> bool {
        let (Item::Value(schema, value), Some(out)) =
            (item, self.columns.get_mut(field.columns.start))
        else {
            return false;
        };
        if schema.is_some_and(|it| it.name().is_some() || !it.parameters().is_empty()) {
            return false;
        }
        let at = at.inside(field);
        match (field.kind, value) {
            (Kind::Boolean, Value::Boolean(it)) => at.put([(*it).into()], out),
            (Kind::Int, Value::Int32(it)) => at.put(it.to_le_bytes(), out),
            (Kind::Long, Value::Int64(it)) => at.put(it.to_le_bytes(), out),
            (Kind::Double, Value::Float64(it)) => at.put(it.to_le_bytes(), out),
            (Kind::String, Value::String(it)) => {
                let Ok(length) = i32::try_from(it.len()) else { return false };
                at.put(length.to_le_bytes(), out);
                out.extend_from_slice(it.as_bytes());
            }
            _ => return false,
        }
        true
    }

    pub fn put_null(&mut self, field: &Field, at: Levels) -> Result<(), FormatError> {
        if field.is_required {
            return Err(FormatError::value("the column is required, but the record has no value"));
        }
        self.mark(field, at);
        Ok(())
    }

    pub fn column(&mut self, field: &Field) -> Result<&mut Vec<u8>, FormatError> {
        self.columns
            .get_mut(field.columns.start)
            .ok_or_else(|| FormatError::value("it has no column"))
    }

    /// Gives the slot of the struct's first child. The slots of the others follow it.
    pub fn open_struct(&mut self, field: &Field) -> usize {
        let first = self.seen.len();
        self.seen.resize(first + field.children.len(), false);
        first
    }

    /// Notes that a child of an open struct has its value.
    #[inline]
    pub fn claim(&mut self, slot: usize) -> Result<(), FormatError> {
        match self.seen.get_mut(slot).map(|it| std::mem::replace(it, true)) {
            Some(false) => Ok(()),
            _ => Err(FormatError::value("the record has this field twice")),
        }
    }

    /// Writes a null for each child without a value.
    pub fn close_struct(
        &mut self,
        field: &Field,
        first: usize,
        at: Levels,
    ) -> Result<(), FormatError> {
        for (index, child) in field.children.iter().enumerate() {
            if self.seen.get(first + index) == Some(&false) {
                self.put_null(child, at).map_err(|it| it.in_field(&child.name))?;
            }
        }
        self.seen.truncate(first);
        Ok(())
    }

    /// Adds an entry without a value to each of the field's columns.
    pub fn mark(&mut self, field: &Field, at: Levels) {
        let own = self.columns.get_mut(field.columns.clone()).unwrap_or_default();
        own.iter_mut().for_each(|column| column.extend([at.repetition, at.definition]));
    }
}
