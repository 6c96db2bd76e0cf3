//! Writes each value to its place. It fails if the schema must change first.

use super::fit::widened;
use super::place::{Role, Scope};
use super::scalar::{Moment, as_decimal};
use super::text::put_json;
use super::union::{Branch, has_columns_for};
use crate::convert::{self, can_convert, misfit};
use crate::item::{Item, Rules};
use crate::layout::{Levels, Row};
use crate::schema::{Field, Kind};
use headwater_formats::json::print;
use headwater_formats::{FormatError, Schema, Value};

type Outcome<T = ()> = Result<T, FormatError>;

impl Row {
    pub fn put_exact_struct(
        &mut self,
        parent: &Field,
        item: Item<'_>,
        at: Levels,
        scope: &Scope<'_>,
    ) -> Outcome {
        let (first, mut next, mut rest) = (self.open_struct(parent), 0, None);
        let mut put = |scope: &Scope<'_>, name: &str, item: Item<'_>| {
            if let Some(column) = parent.children.get(next)
                && scope.is_first_column(column, name, item)
                && self.put_plain(column, item, at)
            {
                next += 1;
                return self.claim(first + next - 1);
            }
            let place = scope.place(parent, next, name, item).map_err(|_| no_column())?;
            let child = |index: Option<usize>| Some((index?, parent.children.get(index?)?));
            if let Some((index, column)) = child(place.column) {
                next = index + 1;
                self.claim(first + index)?;
                self.put_exact(column, item, at, scope)?;
            }
            if let Some((index, column)) = child(place.converted) {
                next = index + 1;
                if self.put_converted(column, item, at, scope.rules) {
                    self.claim(first + index)?;
                }
            }
            let Some((index, column)) = child(place.text) else { return Ok(()) };
            let is_rest = Role::of(column) == Role::Rest;
            let open = rest.filter(|_| is_rest);
            if open.is_none() {
                self.claim(first + index)?;
            }
            let out = self.column(column)?;
            let start = open.unwrap_or_else(|| {
                out.extend([at.repetition, at.inside(column).definition, 0, 0, 0, 0]);
                out.len()
            });
            if is_rest {
                rest = Some(start);
                put_member(name, item, start, out)?;
            } else {
                put_json(item, out)?;
            }
            set_length(start, out)
        };
        scope.each_field(parent, item, &mut |scope, name, item| {
            put(scope, name, item).map_err(|it| it.in_field(name))
        })?;
        self.close_struct(parent, first, at)
    }

    /// The item must fit the column.
    fn put_exact(
        &mut self,
        column: &Field,
        item: Item<'_>,
        at: Levels,
        outer: &Scope<'_>,
    ) -> Outcome {
        if let Some(branch) = Branch::for_column(column, item) {
            return self.put_exact(column, branch.item(), at, outer);
        }
        let item = item.checked();
        if let Some(schema) = item.schema_if_empty() {
            check_declared(column, schema, outer)?;
        }
        if item.is_null() {
            return self.put_null(column, at);
        }
        let at = at.inside(column);
        let (schema, value) = match item {
            Item::Value(schema, value) if column.kind != Kind::Struct => (schema, value),
            _ => return self.put_exact_struct(column, item, at, &outer.enter(column, item)),
        };
        if !column.kind.is_nested() && widened(column.kind, schema, value) == column.kind {
            return self.put_scalar(column, schema, value, at);
        }
        let (scope, inner) = (outer.enter(column, item), schema.and_then(Schema::value_schema));
        match (column.children.as_slice(), value) {
            ([_], Value::Array(items)) if items.is_empty() => self.mark(column, at),
            ([_, _], Value::Map(entries)) if entries.is_empty() => self.mark(column, at),
            ([element], Value::Array(items)) => {
                for (index, value) in items.iter().enumerate() {
                    self.put_exact(
                        element,
                        Item::Value(inner.as_deref(), value),
                        at.entry(index),
                        &scope,
                    )?;
                }
            }
            ([keys, values], Value::Map(entries)) => {
                let of_keys = schema.and_then(Schema::key_schema);
                for (index, (key, value)) in entries.iter().enumerate() {
                    self.put_scalar(keys, of_keys.as_deref(), key, at.entry(index))?;
                    self.put_exact(
                        values,
                        Item::Value(inner.as_deref(), value),
                        at.entry(index),
                        &scope,
                    )?;
                }
            }
            _ => return Err(misfit(column.kind, value.type_name())),
        }
        Ok(())
    }

    fn put_scalar(
        &mut self,
        column: &Field,
        schema: Option<&Schema>,
        value: &Value,
        at: Levels,
    ) -> Outcome {
        let out = self.column(column)?;
        out.extend([at.repetition, at.definition]);
        if let Some(moment) = Moment::of(schema, value) {
            moment.put(out);
            return Ok(());
        }
        let number = as_decimal(schema, value).map(Value::Decimal);
        convert::put(column.kind, schema, number.as_ref().unwrap_or(value), out)
    }

    /// Writes the item as a sink without exact values does. If that fails, it writes nothing.
    fn put_converted(&mut self, column: &Field, item: Item<'_>, at: Levels, rules: Rules) -> bool {
        if let Some(branch) = Branch::for_column(column, item) {
            return !branch.is_struct() && self.put_converted(column, branch.item(), at, rules);
        }
        let item = item.checked();
        // This spares the usual failure the cost of an error.
        if matches!(item, Item::Value(schema, value) if !column.kind.is_nested() && !can_convert(column.kind, schema, value))
        {
            return false;
        }
        self.put_or_undo(column, item, at, Rules { evolves: false, ..rules })
    }
}

/// Fails if the schema of a null or of an empty list has a field that would get a column.
fn check_declared(column: &Field, schema: &Schema, outer: &Scope<'_>) -> Outcome {
    let Some(last) = column.children.last() else { return Ok(()) };
    let scope = outer.enter(column, Item::Value(Some(schema), &Value::Null));
    if column.kind != Kind::Struct {
        return schema.value_schema().map_or(Ok(()), |it| check_declared(last, &it, &scope));
    } else if !has_columns_for(column, schema) {
        return Ok(());
    }
    let mut next = 0;
    for field in schema.fields() {
        let schema = field.schema();
        let place =
            scope.place(column, next, field.name(), Item::Value(Some(&schema), &Value::Null));
        let index = place.map_err(|_| no_column())?.column;
        if let Some((index, child)) = index.and_then(|it| Some((it, column.children.get(it)?))) {
            next = index + 1;
            check_declared(child, &schema, &scope)?;
        }
    }
    Ok(())
}

fn no_column() -> FormatError {
    FormatError::value("the table has no column for it")
}

/// Adds a member to the object that begins at `start` and ends the buffer.
fn put_member(name: &str, item: Item<'_>, start: usize, out: &mut Vec<u8>) -> Outcome {
    match out.get_mut(start..).and_then(<[u8]>::last_mut) {
        Some(brace) => *brace = b',',
        None => out.push(b'{'),
    }
    print::string(name, out);
    out.push(b':');
    put_json(item, out)?;
    out.push(b'}');
    Ok(())
}

/// Writes the length of the text at `start` into the four bytes before it.
fn set_length(start: usize, out: &mut [u8]) -> Outcome {
    let length = i32::try_from(out.len() - start).map_err(FormatError::value)?;
    if let Some(bytes) = out.get_mut(..start).and_then(<[u8]>::last_chunk_mut) {
        *bytes = length.to_le_bytes();
    }
    Ok(())
}
