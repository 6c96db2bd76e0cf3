//! Decides which columns of a struct get the value of a field.

use super::fit::{Fit, fit, own_column};
use super::room::{Changes, Size};
use super::union::Branch;
use crate::item::{Item, KAFKA_COLUMN, Rules};
use crate::schema::{Field, Kind};
use headwater_formats::{FormatError, Schema, ShapeId, Value};

/// The record's key is placed as a field with this name. A value's field without a name never gets a column.
pub(crate) const KEY_FIELD: &str = "";

// The docs of columns. They are stored in tables, so they must not change.
const VALUES_OF: &str = "Values of the field ";
const JSON_OF: &str = "JSON text of the field ";
const REST: &str = "JSON object with the fields that have no column";
const KEY: &str = "The record's key";
const JSON_OF_KEY: &str = "JSON text of the record's key";
/// A table without this doc shows that its catalog stores none.
pub(super) const GENERATION_DOC: &str = "Orders the rows of a partition before the offset does";

/// Whether a table works without this doc. It then gets no keys.
pub(crate) fn is_optional_doc(doc: &str) -> bool {
    [KEY, JSON_OF_KEY, GENERATION_DOC].contains(&doc)
}

/// The content of a column. Its doc tells it, because any name could also be the name of a field.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Role<'a> {
    Values(&'a str),
    Json(&'a str),
    Rest,
}

impl<'a> Role<'a> {
    pub fn of(column: &'a Field) -> Self {
        match column.doc.as_deref() {
            None => Self::Values(&column.name),
            Some(REST) => Self::Rest,
            Some(KEY) => Self::Values(KEY_FIELD),
            Some(JSON_OF_KEY) => Self::Json(KEY_FIELD),
            Some(doc) => match doc.strip_prefix(JSON_OF) {
                Some(name) => Self::Json(name),
                None => Self::Values(doc.strip_prefix(VALUES_OF).unwrap_or(&column.name)),
            },
        }
    }

    pub fn field(self) -> Option<&'a str> {
        match self {
            Self::Values(name) | Self::Json(name) => Some(name),
            Self::Rest => None,
        }
    }

    pub fn doc(self) -> String {
        match self {
            Self::Values(KEY_FIELD) => KEY.to_owned(),
            Self::Json(KEY_FIELD) => JSON_OF_KEY.to_owned(),
            Self::Values(name) => format!("{VALUES_OF}{name}"),
            Self::Json(name) => format!("{JSON_OF}{name}"),
            Self::Rest => REST.to_owned(),
        }
    }
}

/// The position of a struct, a list or a map in the row.
#[derive(Clone, Copy, Default)]
pub(crate) struct Scope<'a> {
    pub(super) rules: Rules,
    pub(super) size: Size,
    pub(super) changes: Changes,
    pub(super) depth: usize,
    pub(super) path_bytes: usize,
    pub(super) is_kafka: bool,
    /// The item is the record's key, or a part of it.
    pub(super) is_key: bool,
    shape: Option<ShapeId>,
    outer: Option<&'a Self>,
}

/// Positions among the children of a struct.
#[derive(Clone, Copy, Default)]
pub(super) struct Place {
    pub column: Option<usize>,
    /// The column for the value's JSON.
    pub text: Option<usize>,
    /// The column that gets the value after a conversion, if that succeeds.
    pub converted: Option<usize>,
}

/// A column that the struct lacks.
pub(super) struct Missing<'a> {
    pub column: Box<Field>,
    pub role: Role<'a>,
    /// Its name ends with its type.
    pub is_further: bool,
}

impl<'a> Missing<'a> {
    pub fn text(role: Role<'a>, is_further: bool) -> Self {
        Self { column: Box::new(Field::new("", Kind::String, Vec::new())), role, is_further }
    }
}

impl<'s> Scope<'s> {
    pub(crate) fn of_row(item: Item<'_>, rules: Rules, size: Size, changes: Changes) -> Self {
        Self { rules, size, changes, shape: item.schema().map(Schema::shape_id), ..Self::default() }
    }

    pub(super) fn is_whole_key(&self) -> bool {
        self.is_key && self.depth == 0
    }

    pub(super) fn enter(&'s self, column: &Field, item: Item<'_>) -> Self {
        Self {
            depth: self.depth + 1,
            path_bytes: self.path_bytes + column.name.len() + 1,
            is_kafka: self.is_kafka || matches!(item, Item::Kafka(..)),
            shape: item.schema().map(Schema::shape_id),
            outer: Some(self),
            ..*self
        }
    }

    /// Whether a value of this schema encloses the position, so that the schema is recursive.
    pub(super) fn is_inside(&self, schema: &Schema) -> bool {
        std::iter::successors(Some(self), |it| it.outer)
            .any(|it| it.shape == Some(schema.shape_id()))
    }

    /// Visits the fields that belong into the struct `parent`. Those of a null are null. The key has its own scope.
    pub(super) fn each_field(
        &self,
        parent: &Field,
        item: Item<'_>,
        visit: &mut impl FnMut(&Self, &str, Item<'_>) -> Result<(), FormatError>,
    ) -> Result<(), FormatError> {
        let mut own = |name: &str, item: Item<'_>| visit(self, name, item);
        match item {
            Item::Value(Some(schema), Value::Null) => schema
                .fields()
                .try_for_each(|it| own(it.name(), Item::Value(Some(&it.schema()), &Value::Null))),
            Item::Envelope(record, topic) => {
                if !record.value.value.is_null() {
                    self.each_field(parent, Item::of(&record.value), visit)?;
                }
                if topic.is_some_and(|it| it.has_key) && !self.changes.drop_docs {
                    let rules = Rules { converts: false, ..self.rules };
                    let scope = Self { rules, is_key: true, shape: None, ..*self };
                    visit(&scope, KEY_FIELD, Item::of(&record.decoded_key))?;
                }
                visit(self, KAFKA_COLUMN, Item::Kafka(record, topic))
            }
            _ if self.depth > 0 => item.checked().each_field(self.rules, &mut own),
            _ if !item.has_named_fields() => own("value", item),
            _ => Branch::for_row(parent, item)
                .as_ref()
                .map_or(item, Branch::item)
                .checked()
                .each_field(self.rules, &mut own),
        }
    }

    /// Whether the column has the field's own name, and holds its values.
    #[inline]
    pub(super) fn is_first_column(&self, column: &Field, name: &str, item: Item<'_>) -> bool {
        if self.is_whole_key() {
            return column.doc.as_deref() == Some(KEY);
        }
        self.rules.is_same(&column.name, name)
            && (column.doc.is_none() || Role::of(column) == Role::Values(&column.name))
            && self.is_reserved(&column.name) == matches!(item, Item::Kafka(..))
    }

    fn is_reserved(&self, name: &str) -> bool {
        self.depth == 0 && self.rules.has_envelope && name == KAFKA_COLUMN
    }

    /// `usual` is the position at which the field's first column is likely to be.
    pub(super) fn place<'n>(
        &self,
        parent: &Field,
        usual: usize,
        name: &'n str,
        item: Item<'_>,
    ) -> Result<Place, Missing<'n>> {
        let rules = self.rules;
        if parent.children.get(usual).is_some_and(|it| {
            self.is_first_column(it, name, item) && fit(it, item, rules) == Fit::Exact
        }) {
            return Ok(Place { column: Some(usual), ..Place::default() });
        }
        let (mut place, mut rest, mut has_typed) = (Place::default(), None, false);
        for (index, column) in parent.children.iter().enumerate() {
            // Version 0.1.2 gave its columns for fractions no doc.
            let is_old = |it: &str| {
                has_typed
                    && rules.converts
                    && column.kind == Kind::Double
                    && it.strip_suffix("__double") == Some(name)
            };
            match Role::of(column) {
                _ if self.is_reserved(&column.name) != matches!(item, Item::Kafka(..)) => {}
                role if (role.field() == Some(KEY_FIELD)) != self.is_whole_key() => {}
                Role::Values(it)
                    if place.column.is_none() && (rules.is_same(it, name) || is_old(it)) =>
                {
                    has_typed = true;
                    match fit(column, item, rules) {
                        Fit::Exact => {
                            return Ok(Place { column: Some(index), text: None, ..place });
                        }
                        Fit::Rounded => place.column = Some(index),
                        Fit::No if rules.converts && self.is_first_column(column, name, item) => {
                            place.converted = Some(index)
                        }
                        Fit::No => {}
                    }
                }
                Role::Json(it) if column.kind == Kind::String && rules.is_same(it, name) => {
                    place.text = Some(index)
                }
                Role::Rest if column.kind == Kind::String => rest = Some(index),
                _ => {}
            }
        }
        let (has_room, is_inferred) = (self.has_room(parent, name, item), item.schema().is_none());
        if item.is_null() && (is_inferred || !has_room || place.text.is_some()) {
            return Ok(Place::default());
        }
        if has_room && place.column.is_none() {
            let branch = Branch::of(item).filter(|it| has_typed && !it.is_struct());
            if let Some(column) = own_column(branch.as_ref().map_or(item, Branch::item), self) {
                let is_further = has_typed
                    || place.text.is_some() && parent.children.iter().any(|it| it.name == name);
                return Err(Missing {
                    column: Box::new(column),
                    role: Role::Values(name),
                    is_further,
                });
            }
        }
        // The type of an empty list shows later, so it needs no column of its own.
        let is_blank = matches!(item, Item::Value(None, Value::Array(it)) if it.is_empty());
        match (place.text, rest) {
            (Some(_), _) => Ok(place),
            _ if has_room && !is_blank || self.is_whole_key() => {
                Err(Missing::text(Role::Json(name), has_typed || is_inferred))
            }
            (_, Some(_)) => Ok(Place { text: rest, ..place }),
            _ => Err(Missing::text(Role::Rest, false)),
        }
    }
}
