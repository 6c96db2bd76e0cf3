//! Adds the columns that a record needs, and names them.

use super::fit::widened;
use super::place::{GENERATION_DOC, KEY_FIELD, Missing, Place, Role, Scope};
use super::room::{Changes, Size};
use super::union::{Branch, has_columns_for};
use crate::convert::can_convert;
use crate::item::{GENERATION, Item, KAFKA_COLUMN, Rules};
use crate::metadata::Spec;
use crate::schema::{Field, Kind};
use headwater_formats::{FormatError, Schema, Value};
use std::collections::BTreeSet;

/// A new column can change the place of a union's earlier values, so the record is checked again.
const PASSES_MAX: usize = 4;
/// One value needs its field's declared column, a column of its own type, and one for text.
const COLUMNS_PER_VALUE_MAX: usize = 3;

/// The row with all the columns that `item` needs.
pub(crate) fn grown(
    row: &Field,
    spec: &Spec,
    item: Item<'_>,
    rules: Rules,
    changes: Changes,
) -> Result<Field, FormatError> {
    let mut taken = BTreeSet::from_iter(spec.fields.iter().map(|it| it.name.to_lowercase()));
    taken.extend(row.children.iter().flat_map(|it| paths(it, "")));
    taken.extend(rules.has_envelope.then(|| KAFKA_COLUMN.to_owned()));
    let mut growth = Growth { taken, size: Size::of(row), gives_all_a_rest: false };
    let (scope, mut row) = (Scope::of_row(item, rules, growth.size, changes), row.clone());
    for _ in 0..PASSES_MAX {
        let before = row.clone();
        growth.grow_struct(&mut row, "", item, &scope)?;
        growth.add_rests(&mut row, "");
        if row == before {
            break;
        }
    }
    Ok(row)
}

struct Growth {
    /// The paths in lower case. Spark refuses names that differ only in case, and a catalog refuses a column `a.b`
    /// beside the field `b` of a struct `a`, or one with the name of a partition field.
    taken: BTreeSet<String>,
    size: Size,
    /// A table with no room for further schemas must not change once for each of its structs.
    gives_all_a_rest: bool,
}

impl Growth {
    fn grow_struct(
        &mut self,
        parent: &mut Field,
        prefix: &str,
        item: Item<'_>,
        scope: &Scope<'_>,
    ) -> Result<(), FormatError> {
        // Only the fields of the row depend on its columns.
        let before = if scope.depth == 0 {
            parent.clone()
        } else {
            Field::new("", Kind::Struct, Vec::new())
        };
        let mut filled = BTreeSet::new();
        // All fields get their columns before one of them can use up the table's limit.
        for descends in [false, true] {
            let mut next = 0;
            scope.each_field(&before, item, &mut |scope, name, item| {
                // The first column has the declared type, even if the first value needs another.
                let declared = item
                    .schema()
                    .filter(|_| !item.is_null())
                    .map(|it| Item::Value(Some(it), &Value::Null));
                let usual = next;
                for item in declared.into_iter().chain([item]) {
                    let place = self.provide(parent, prefix, usual, name, item, scope)?;
                    let column = |index: usize| parent.children.get(index).map(|it| it.kind);
                    if let Item::Value(schema, value) = item {
                        filled.extend(place.converted.filter(|it| {
                            column(*it).is_some_and(|kind| can_convert(kind, schema, value))
                        }));
                    }
                    filled.extend(
                        place.column.into_iter().chain(place.text).filter(|_| !item.is_null()),
                    );
                    next = place.column.map_or(next, |it| it + 1);
                    if let Some(column) =
                        place.column.and_then(|it| parent.children.get_mut(it)).filter(|_| descends)
                    {
                        self.grow(column, prefix, item, scope)?;
                    }
                }
                Ok(())
            })?;
        }
        for (index, column) in parent.children.iter_mut().enumerate() {
            column.is_required &= item.is_null() || filled.contains(&index);
        }
        Ok(())
    }

    fn provide(
        &mut self,
        parent: &mut Field,
        prefix: &str,
        usual: usize,
        name: &str,
        item: Item<'_>,
        scope: &Scope<'_>,
    ) -> Result<Place, FormatError> {
        let mut scope = *scope;
        for _ in 0..=COLUMNS_PER_VALUE_MAX {
            scope.size = self.size;
            match scope.place(parent, usual, name, item) {
                Ok(place) => return Ok(place),
                Err(missing) => {
                    if matches!(item, Item::Kafka(..))
                        && parent.children.iter().all(|it| it.name != name)
                    {
                        self.taken.remove(KAFKA_COLUMN);
                    }
                    self.gives_all_a_rest |= scope.changes.are_full && missing.role == Role::Rest;
                    let mut column = self.named(prefix, missing);
                    if scope.is_kafka && column.name == GENERATION {
                        column.doc = Some(GENERATION_DOC.to_owned());
                    }
                    self.size.add(&column, prefix.len(), scope.is_key);
                    parent.children.push(column);
                }
            }
        }
        Err(FormatError::schema("the table can have no column for it").in_field(name))
    }

    /// Changes a column that is the item's place.
    fn grow(
        &mut self,
        column: &mut Field,
        prefix: &str,
        item: Item<'_>,
        outer: &Scope<'_>,
    ) -> Result<(), FormatError> {
        if let Some(branch) = Branch::for_column(column, item) {
            return self.grow(column, prefix, branch.item(), outer);
        }
        let item = item.checked();
        let (prefix, scope) = (format!("{prefix}{}.", column.name), outer.enter(column, item));
        match (column.kind, item) {
            (Kind::Struct, Item::Value(schema, Value::Null))
                if !schema.is_some_and(|it| has_columns_for(column, it)) => {}
            (Kind::Struct, _) => self.grow_struct(column, &prefix, item, &scope)?,
            (Kind::List | Kind::Map, Item::Value(schema, value)) => {
                let schema = schema.and_then(Schema::value_schema);
                let Some(inner) = column.children.last_mut() else { return Ok(()) };
                self.grow(inner, &prefix, Item::Value(schema.as_deref(), &Value::Null), &scope)?;
                let mut grow = |value: &Value| {
                    inner.is_required &= !value.is_null();
                    self.grow(inner, &prefix, Item::Value(schema.as_deref(), value), &scope)
                };
                match value {
                    Value::Array(items) => items.iter().try_for_each(grow)?,
                    Value::Map(entries) => entries.iter().try_for_each(|it| grow(&it.1))?,
                    _ => {}
                }
            }
            (kind, Item::Value(schema, value)) => column.kind = widened(kind, schema, value),
            _ => {}
        }
        Ok(())
    }

    /// The column with a free name.
    fn named(&mut self, prefix: &str, missing: Missing<'_>) -> Field {
        let (mut column, role) = (*missing.column, missing.role);
        let name = match role.field() {
            None => "_rest",
            Some(KEY_FIELD) => "_key",
            Some(name) => name,
        };
        let name = match (role, column.kind) {
            _ if !missing.is_further => name.to_owned(),
            (Role::Json(_), _) => format!("{name}__json"),
            (_, Kind::Decimal { .. }) => format!("{name}__decimal"),
            (_, kind) => format!("{name}__{kind}"),
        };
        column.name.clone_from(&name);
        let mut number = 1;
        while paths(&column, prefix).iter().any(|it| self.taken.contains(it)) {
            number += 1;
            column.name = format!("{name}_{number}");
        }
        column.doc = (Role::of(&column) != role).then(|| role.doc());
        self.taken.extend(paths(&column, prefix));
        column
    }

    /// Gives each empty struct a column, because Parquet has no struct without fields.
    fn add_rests(&mut self, column: &mut Field, prefix: &str) {
        let has_rest = || column.children.iter().any(|it| Role::of(it) == Role::Rest);
        if column.children.is_empty()
            || self.gives_all_a_rest && column.kind == Kind::Struct && !has_rest()
        {
            column.children.push(self.named(prefix, Missing::text(Role::Rest, false)));
        }
        // Iceberg cannot change a map's keys.
        let children = column.children.iter_mut().skip((column.kind == Kind::Map).into());
        for child in children.filter(|it| it.kind.is_nested()) {
            if !prefix.is_empty() || child.name != KAFKA_COLUMN || child.children.is_empty() {
                self.add_rests(child, &format!("{prefix}{}.", child.name));
            }
        }
    }
}

/// The paths of a column and of all below it, in lower case.
fn paths(column: &Field, prefix: &str) -> Vec<String> {
    let own = format!("{prefix}{}", column.name).to_lowercase();
    let prefix = format!("{own}.");
    column.children.iter().flat_map(|it| paths(it, &prefix)).chain([own]).collect()
}
