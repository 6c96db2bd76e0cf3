//! Unions. A union has a struct with a column for each branch. A field that becomes a union later keeps its column,
//! which then takes the chosen branch.

use super::place::Role;
use super::scalar::is_struct;
use crate::item::Item;
use crate::schema::{Field, Kind};
use headwater_formats::{ONE_OF, Schema, Value};
use std::borrow::Cow;

/// The chosen branch of a union.
pub(super) struct Branch<'a> {
    union: &'a Schema,
    index: usize,
    schema: Cow<'a, Schema>,
    value: &'a Value,
}

impl<'a> Branch<'a> {
    pub fn of(item: Item<'a>) -> Option<Self> {
        let Item::Value(Some(union), Value::Struct(values)) = item else { return None };
        is_union(union).then_some(())?;
        let (field, value) = union.fields().zip(values).find(|it| !it.1.is_null())?;
        Some(Self { union, index: field.index(), schema: field.schema(), value })
    }

    /// The branch, if `column` was not made for the union.
    pub fn for_column(column: &Field, item: Item<'a>) -> Option<Self> {
        Self::of(item).filter(|it| !has_columns_for(column, it.union))
    }

    /// The branch of a whole record, if the table's columns were made for it.
    pub fn for_row(row: &Field, item: Item<'a>) -> Option<Self> {
        Self::of(item)
            .filter(|it| it.is_struct() && shared_fields(row, &it.schema) > 0 && it.may_use(row))
    }

    pub fn item(&self) -> Item<'_> {
        Item::Value(Some(&self.schema), self.value)
    }

    pub fn is_struct(&self) -> bool {
        is_struct(&self.schema) && !is_union(&self.schema)
    }

    /// Of several structs only the most similar one may use a column, or else their rows would look alike.
    pub fn may_use(&self, column: &Field) -> bool {
        let structs = self.union.fields().filter(|it| is_struct(&it.schema()));
        let best =
            || structs.min_by_key(|it| std::cmp::Reverse(shared_fields(column, &it.schema())));
        !self.is_struct() || best().is_some_and(|it| it.index() == self.index)
    }
}

/// Whether the schema's fields belong into `column`. A new struct has no children yet.
pub(super) fn has_columns_for(column: &Field, schema: &Schema) -> bool {
    column.kind == Kind::Struct
        && is_struct(schema)
        && (!is_union(schema) || column.children.is_empty() || shared_fields(column, schema) > 0)
}

fn is_union(schema: &Schema) -> bool {
    matches!(schema.name(), Some(ONE_OF | "io.confluent.connect.avro.Union"))
}

fn shared_fields(column: &Field, schema: &Schema) -> usize {
    column.children.iter().filter_map(|it| schema.field(Role::of(it).field()?)).count()
}
