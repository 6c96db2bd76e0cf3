//! Derives columns from records, and changes a schema so that a record fits.

use crate::convert::{is_unsigned, time_unit};
use crate::exact::{Changes, grown};
use crate::item::{Item, Rules, is_same_in_any_case};
use crate::layout::Layout;
use crate::metadata::Spec;
use crate::schema::{DEPTH_MAX, Field, Kind, PRECISION_MAX};
use headwater_formats::{FormatError, Logical, Schema, Type, Value};
use std::collections::BTreeSet;

/// The sink lets no table grow beyond this many fields, nested ones included.
pub(crate) const FIELDS_MAX: usize = 2000;
/// The longest name of a column, with those of its parents. Each column stores its whole path.
pub(crate) const PATH_BYTES_MAX: usize = 4096;
/// The digits of the greatest `uint64`.
const UNSIGNED_DIGITS: u32 = 20;

pub(crate) struct Evolution {
    rules: Rules,
    fields: usize,
}

impl Evolution {
    /// The row that `item` needs. It equals the layout's row if no change helps.
    pub fn widen(layout: &Layout, item: Item<'_>, rules: Rules) -> Result<Field, FormatError> {
        if rules.is_exact {
            return grown(
                &layout.row,
                &layout.spec,
                item,
                Rules { converts: layout.converts, ..rules },
                layout.changes,
            );
        }
        let (mut row, fields) = (layout.row.clone(), layout.row.count());
        Self { rules, fields }.change(&mut row, item, 0)?;
        check_paths(&row, "", &mut BTreeSet::new())?;
        Ok(row)
    }

    /// The row of a new table.
    pub fn first_row(item: Item<'_>, rules: Rules) -> Result<Field, FormatError> {
        let mut row = Field { is_required: true, ..Field::new("table", Kind::Struct, Vec::new()) };
        if rules.is_exact {
            row = grown(&row, &Spec::default(), item, rules, Changes::default())?;
        } else {
            row.children = Self { rules, fields: 0 }.fields_of(item, 0)?;
            check_paths(&row, "", &mut BTreeSet::new())?;
        }
        if row.children.is_empty() {
            return Err(FormatError::value("the record has no field from which to create a table"));
        }
        row.assign_ids(&mut 0);
        Ok(row)
    }

    /// Whether a field without a column would get one. A null or an empty list without a schema tells no type.
    pub fn tells_type(item: Item<'_>, rules: Rules) -> bool {
        !matches!(Self { rules, fields: 0 }.infer("", item, 0), Ok(None))
    }

    /// Whether `schema` has a field below `column` that would get a column. A null or an empty list visits no such field.
    pub fn lacks_field(column: &Field, schema: &Schema, rules: Rules) -> bool {
        match column.kind {
            Kind::Struct => schema.fields().any(|field| {
                // Fields mostly come in the order of the columns.
                let mut all =
                    column.children.get(field.index()).into_iter().chain(&column.children);
                let schema = field.schema();
                match all.find(|it| rules.is_same(&it.name, field.name())) {
                    Some(child) => Self::lacks_field(child, &schema, rules),
                    None => Self::tells_type(Item::Value(Some(&schema), &Value::Null), rules),
                }
            }),
            Kind::List | Kind::Map => {
                let inner = column.children.last().zip(schema.value_schema());
                inner.is_some_and(|(child, schema)| Self::lacks_field(child, &schema, rules))
            }
            _ => false,
        }
    }

    /// Adds the columns that [`Evolution::lacks_field`] misses.
    fn add_fields(
        &mut self,
        column: &mut Field,
        schema: &Schema,
        depth: usize,
    ) -> Result<(), FormatError> {
        let rules = self.rules;
        if column.kind == Kind::Struct {
            for field in schema.fields() {
                let (name, schema) = (field.name(), field.schema());
                match column.children.iter_mut().find(|it| rules.is_same(&it.name, name)) {
                    Some(child) => self
                        .add_fields(child, &schema, depth + 1)
                        .map_err(|it| it.in_field(name))?,
                    None => {
                        let new = self.translate(name, &schema, depth + 1)?;
                        add(
                            &mut column.children,
                            new.map(|it| Field { is_required: false, ..it }),
                        )?;
                    }
                }
            }
        } else if let Some((child, schema)) = column.children.last_mut().zip(schema.value_schema())
        {
            self.add_fields(child, &schema, depth + 1)?;
        }
        Ok(())
    }

    fn change(
        &mut self,
        field: &mut Field,
        item: Item<'_>,
        depth: usize,
    ) -> Result<(), FormatError> {
        let rules = self.rules;
        if let Some(schema) = item.schema_if_empty() {
            self.add_fields(field, schema, depth)?;
        }
        match (field.kind, item) {
            _ if item.is_null() => field.is_required = false,
            (Kind::Struct, _) if item.has_fields() => {
                let mut seen = vec![false; field.children.len()];
                item.each_field(rules, &mut |name, item| {
                    let is_long =
                        |it: &Field| rules.is_same(&it.name, name) && needs_double(it, item, rules);
                    let other = field.children.iter().any(is_long).then(|| double_name(name));
                    let name = other.as_deref().unwrap_or(name);
                    let mut known = field.children.iter_mut().zip(&mut seen);
                    if let Some((child, seen)) = known.find(|it| rules.is_same(&it.0.name, name)) {
                        *seen = true;
                        return self.change(child, item, depth + 1).map_err(|it| it.in_field(name));
                    }
                    let new = self.infer(name, item, depth + 1)?;
                    // Older rows lack the column.
                    add(&mut field.children, new.map(|it| Field { is_required: false, ..it }))
                })?;
                field.children.iter_mut().zip(seen).for_each(|(it, seen)| it.is_required &= seen);
            }
            (Kind::List | Kind::Map, Item::Value(schema, value)) => {
                let schema = schema.and_then(Schema::value_schema);
                let Some(child) = field.children.last_mut() else { return Ok(()) };
                let mut change =
                    |it| self.change(child, Item::Value(schema.as_deref(), it), depth + 1);
                match value {
                    Value::Array(items) => items.iter().try_for_each(change)?,
                    Value::Map(entries) => entries.iter().try_for_each(|it| change(&it.1))?,
                    _ => {}
                }
            }
            // The column is new, so it has no rows yet.
            (Kind::Long, Item::Value(None, Value::Float64(_))) if field.id == 0 => {
                field.kind = Kind::Double
            }
            (kind, Item::Value(schema, value)) => {
                field.kind = wider(kind, schema, value).unwrap_or(kind);
            }
            _ => {}
        }
        Ok(())
    }

    fn fields_of(&mut self, item: Item<'_>, depth: usize) -> Result<Vec<Field>, FormatError> {
        let mut fields = Vec::new();
        item.each_field(self.rules, &mut |name, item| {
            add(&mut fields, self.infer(name, item, depth + 1)?)
        })?;
        Ok(fields)
    }

    fn infer(
        &mut self,
        name: &str,
        item: Item<'_>,
        depth: usize,
    ) -> Result<Option<Field>, FormatError> {
        let kind = match item {
            Item::Value(Some(schema), _) => return self.translate(name, schema, depth),
            Item::Value(None, Value::Array(items)) => {
                self.admit(depth)?;
                let mut items = items.iter().map(|it| Item::Value(None, it));
                let first =
                    items.by_ref().find_map(|it| self.infer("element", it, depth + 1).transpose());
                let Some(mut element) = first.transpose()? else { return Ok(None) };
                items.try_for_each(|it| self.change(&mut element, it, depth + 1))?;
                return Ok(Some(Field::new(name, Kind::List, vec![element])));
            }
            _ if item.has_fields() => {
                self.admit(depth)?;
                let fields = Some(self.fields_of(item, depth)?).filter(|it| !it.is_empty());
                return Ok(fields.map(|it| Field::new(name, Kind::Struct, it)));
            }
            Item::Value(_, value) => inferred_kind(value),
            _ => None,
        };
        let Some(kind) = kind.map(|it| self.rules.allowed(it)) else { return Ok(None) };
        self.admit(depth)?;
        Ok(Some(Field::new(name, kind, Vec::new())))
    }

    fn translate(
        &mut self,
        name: &str,
        schema: &Schema,
        depth: usize,
    ) -> Result<Option<Field>, FormatError> {
        self.admit(depth)?;
        let mut children = Vec::new();
        let kind = match schema.kind() {
            Type::Struct => {
                for field in schema.fields() {
                    add(&mut children, self.translate(field.name(), &field.schema(), depth + 1)?)?;
                }
                Kind::Struct
            }
            Type::Array | Type::Map => {
                let keys = schema.key_schema();
                let (kind, last) =
                    if keys.is_some() { (Kind::Map, "value") } else { (Kind::List, "element") };
                for (name, part) in [("key", keys), (last, schema.value_schema())] {
                    let Some(part) = part else { continue };
                    let Some(part) = self.translate(name, &part, depth + 1)? else {
                        return Ok(None);
                    };
                    children.push(Field { is_required: part.is_required || name == "key", ..part });
                }
                kind
            }
            _ => self.rules.allowed(declared_kind(schema)),
        };
        // Parquet has no struct without fields.
        let is_empty = kind.is_nested() && children.is_empty();
        let is_required = !schema.is_optional() && !self.rules.forces_optional;
        Ok((!is_empty).then(|| Field { is_required, ..Field::new(name, kind, children) }))
    }

    fn admit(&mut self, depth: usize) -> Result<(), FormatError> {
        self.fields += 1;
        if depth > DEPTH_MAX || self.fields > FIELDS_MAX {
            return Err(FormatError::schema(format_args!(
                "a table takes no recursive schema, and at most {DEPTH_MAX} levels and {FIELDS_MAX} fields"
            )));
        }
        Ok(())
    }
}

/// Spark cannot read a table with two names that differ only in case.
fn add(fields: &mut Vec<Field>, new: Option<Field>) -> Result<(), FormatError> {
    let Some(new) = new else { return Ok(()) };
    if new.name.is_empty() {
        return Err(FormatError::schema("a field has no name"));
    } else if let Some(twin) = fields.iter().find(|it| is_same_in_any_case(&it.name, &new.name)) {
        let reason = format_args!("the column {} has the same name, apart from case", twin.name);
        return Err(FormatError::schema(reason).in_field(&new.name));
    }
    fields.push(new);
    Ok(())
}

/// Iceberg names a nested field by its path, so a field `a.b` collides with the field `b` of a struct `a`.
/// A catalog may refuse such a schema with status 500, which the task would retry for ever.
fn check_paths(
    parent: &Field,
    prefix: &str,
    paths: &mut BTreeSet<String>,
) -> Result<(), FormatError> {
    for field in &parent.children {
        let path = format!("{prefix}{}", field.name);
        if path.len() > PATH_BYTES_MAX {
            let reason = format!("the path of a column has at most {PATH_BYTES_MAX} bytes");
            return Err(FormatError::schema(reason));
        } else if !paths.insert(path.clone()) {
            return Err(FormatError::schema(format_args!(
                "two columns would have the path {path}; rename the field with a dot in its name"
            )));
        }
        check_paths(field, &format!("{path}."), paths)?;
    }
    Ok(())
}

/// The type for a schema that is no struct, array or map.
pub(crate) fn declared_kind(schema: &Schema) -> Kind {
    match (schema.logical(), schema.kind()) {
        (Some(Logical::Decimal { scale }), _) => decimal(scale),
        (Some(Logical::Date), _) => Kind::Date,
        (Some(Logical::Time), _) => Kind::Time,
        (Some(Logical::Timestamp), _) => Kind::TimestampTz,
        (_, Type::Int8 | Type::Int16 | Type::Int32) => Kind::Int,
        (_, Type::Int64) if is_unsigned(schema) => {
            Kind::Decimal { precision: UNSIGNED_DIGITS, scale: 0 }
        }
        (_, Type::Int64) => match time_unit(schema).map(|it| it.0) {
            Some("timestamp") => Kind::TimestampTz,
            Some("local-timestamp") => Kind::Timestamp,
            Some("time") => Kind::Time,
            _ => Kind::Long,
        },
        (_, Type::Float32) => Kind::Float,
        (_, Type::Float64) => Kind::Double,
        (_, Type::Boolean) => Kind::Boolean,
        (_, Type::String) => Kind::String,
        _ => Kind::Binary,
    }
}

/// The type for a single value without a schema.
pub(crate) fn inferred_kind(value: &Value) -> Option<Kind> {
    Some(match value {
        Value::Boolean(_) => Kind::Boolean,
        Value::Float32(_) | Value::Float64(_) => Kind::Double,
        Value::String(_) => Kind::String,
        Value::Bytes(_) => Kind::Binary,
        Value::Decimal(number) => decimal(number.scale()),
        Value::Date(_) => Kind::Date,
        Value::Time(_) => Kind::Time,
        Value::Timestamp(_) => Kind::TimestampTz,
        _ if value.as_i64().is_some() => Kind::Long,
        _ => return None,
    })
}

pub(crate) fn decimal(scale: i32) -> Kind {
    Kind::Decimal {
        precision: PRECISION_MAX,
        scale: scale.max(0).unsigned_abs().min(PRECISION_MAX),
    }
}

/// Whether this is a fraction in plain JSON for a `long` column. Iceberg cannot widen that, so it gets a second column.
pub(crate) fn needs_double(column: &Field, item: Item<'_>, rules: Rules) -> bool {
    let is_long = column.kind == Kind::Long && column.id != 0 && !column.is_required;
    is_long
        && rules.evolves
        && matches!(item, Item::Value(None, Value::Float64(it)) if it.fract() != 0.0)
}

pub(crate) fn double_name(name: &str) -> String {
    format!("{name}__double")
}

/// The type that a column must get for this value, if Iceberg allows the change.
pub(crate) fn wider(kind: Kind, schema: Option<&Schema>, value: &Value) -> Option<Kind> {
    match (kind, value) {
        (Kind::Int, Value::Int64(it)) if schema.is_some() || i32::try_from(*it).is_err() => {
            Some(Kind::Long)
        }
        (Kind::Float, Value::Float64(_)) => Some(Kind::Double),
        (Kind::Decimal { precision, scale }, Value::Decimal(it)) if precision < PRECISION_MAX => {
            let digits = it.rescale(scale.cast_signed()).ok()?.precision();
            (digits > precision).then_some(Kind::Decimal { precision: PRECISION_MAX, scale })
        }
        _ => None,
    }
}
