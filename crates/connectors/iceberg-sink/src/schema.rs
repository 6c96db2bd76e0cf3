//! Iceberg's types, and their JSON.

use crate::exact::is_optional_doc;
use serde_json::{Value as Json, json};
use std::fmt;
use std::ops::Range;

pub(crate) const PRECISION_MAX: u32 = 38;

/// The deepest nesting. It keeps Parquet's levels within a byte, and the table's JSON within the parser's limit.
pub(crate) const DEPTH_MAX: usize = 30;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Decimal { precision: u32, scale: u32 },
    Date,
    Time,
    Timestamp,
    TimestampTz,
    String,
    Uuid,
    Fixed(u16),
    Binary,
    Struct,
    List,
    Map,
}

const NAMES: [(&str, Kind); 15] = [
    ("boolean", Kind::Boolean),
    ("int", Kind::Int),
    ("long", Kind::Long),
    ("float", Kind::Float),
    ("double", Kind::Double),
    ("date", Kind::Date),
    ("time", Kind::Time),
    ("timestamp", Kind::Timestamp),
    ("timestamptz", Kind::TimestampTz),
    ("string", Kind::String),
    ("uuid", Kind::Uuid),
    ("binary", Kind::Binary),
    ("struct", Kind::Struct),
    ("list", Kind::List),
    ("map", Kind::Map),
];

impl Kind {
    fn parse(text: &str) -> Option<Self> {
        if let Some(rest) = text.strip_prefix("decimal(") {
            let (precision, scale) = rest.strip_suffix(')')?.split_once(',')?;
            let (precision, scale) = (precision.trim().parse().ok()?, scale.trim().parse().ok()?);
            let is_valid = (1..=PRECISION_MAX).contains(&precision) && scale <= precision;
            return is_valid.then_some(Self::Decimal { precision, scale });
        }
        match text.strip_prefix("fixed[") {
            Some(rest) => rest.strip_suffix(']')?.trim().parse().ok().map(Self::Fixed),
            None => NAMES.iter().find(|it| it.0 == text).map(|it| it.1),
        }
    }

    pub fn is_nested(self) -> bool {
        matches!(self, Self::Struct | Self::List | Self::Map)
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Decimal { precision, scale } => write!(f, "decimal({precision}, {scale})"),
            Self::Fixed(length) => write!(f, "fixed[{length}]"),
            _ => f.write_str(NAMES.iter().find(|it| it.1 == *self).map_or("", |it| it.0)),
        }
    }
}

/// The fewest bytes that hold each decimal of this precision.
pub(crate) fn decimal_bytes(precision: u32) -> usize {
    (10_u128.pow(precision.min(PRECISION_MAX)).ilog2() as usize + 2).div_ceil(8)
}

/// A column, a part of one, or the whole row.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Field {
    /// A new field has 0 until [`Field::assign_ids`].
    pub id: i32,
    pub name: String,
    pub is_required: bool,
    pub kind: Kind,
    pub doc: Option<String>,
    /// A struct's fields, a list's element, or a map's key and value.
    pub children: Vec<Field>,
    /// Its columns in a Parquet file. The layout sets them.
    pub columns: Range<usize>,
}

impl Field {
    pub fn new(name: &str, kind: Kind, children: Vec<Self>) -> Self {
        let name = name.to_owned();
        Self { id: 0, name, is_required: false, kind, doc: None, children, columns: 0..0 }
    }

    /// The row of a table with this schema.
    pub fn parse_row(schema: &Json) -> Option<Self> {
        let row = Self::parse("table", schema, 0).filter(|it| it.kind == Kind::Struct)?;
        Some(Self { is_required: true, ..row })
    }

    fn parse(name: &str, kind: &Json, depth: usize) -> Option<Self> {
        if let Some(text) = kind.as_str() {
            return Some(Self::new(name, Kind::parse(text).filter(|it| !it.is_nested())?, vec![]));
        } else if depth > DEPTH_MAX {
            return None;
        }
        let child = |name, kind, id: &Json, is_required| {
            let id = id.as_i64()?.try_into().ok()?;
            Some(Self { id, is_required, ..Self::parse(name, kind, depth + 1)? })
        };
        let part = |name: &'static str| {
            let is_required = name == "key" || kind.get(format!("{name}-required"))?.as_bool()?;
            child(name, kind.get(name)?, kind.get(format!("{name}-id"))?, is_required)
        };
        let own = Kind::parse(kind.get("type")?.as_str()?)?;
        let children = match own {
            Kind::List => vec![part("element")?],
            Kind::Map => vec![part("key")?, part("value")?],
            _ => {
                let fields = kind.get("fields")?.as_array()?.iter().map(|it| {
                    let (name, required) = (it.get("name")?.as_str()?, it.get("required")?);
                    let doc = it.get("doc").and_then(Json::as_str).map(str::to_owned);
                    let field = child(name, it.get("type")?, it.get("id")?, required.as_bool()?)?;
                    Some(Self { doc, ..field })
                });
                fields.collect::<Option<_>>()?
            }
        };
        Some(Self::new(name, own, children))
    }

    /// The JSON of a table's schema with this row.
    pub fn to_schema(&self, id: i32, identifiers: &[i32]) -> Json {
        let fields = self.to_json().get_mut("fields").map(Json::take);
        json!({"type": "struct", "schema-id": id, "identifier-field-ids": identifiers, "fields": fields})
    }

    /// The JSON of its type.
    fn to_json(&self) -> Json {
        let mut entries = vec![("type".to_owned(), json!(self.kind.to_string()))];
        match self.kind {
            Kind::Struct => {
                let fields = self.children.iter().map(|it| {
                    let doc = it.doc.as_ref().map(|doc| ("doc", json!(doc)));
                    let entries = [
                        ("id", json!(it.id)),
                        ("name", json!(it.name)),
                        ("required", json!(it.is_required)),
                        ("type", it.to_json()),
                    ];
                    Json::from_iter(entries.into_iter().chain(doc))
                });
                entries.push(("fields".to_owned(), fields.collect()));
            }
            Kind::List | Kind::Map => {
                for it in &self.children {
                    entries.push((it.name.clone(), it.to_json()));
                    entries.push((format!("{}-id", it.name), json!(it.id)));
                    if it.name != "key" {
                        entries.push((format!("{}-required", it.name), json!(it.is_required)));
                    }
                }
            }
            _ => return json!(self.kind.to_string()),
        }
        Json::from_iter(entries)
    }

    /// Numbers the new fields below this one, after `last`.
    pub fn assign_ids(&mut self, last: &mut i32) {
        for child in self.children.iter_mut().filter(|it| it.id == 0) {
            *last = last.saturating_add(1);
            child.id = *last;
        }
        self.children.iter_mut().for_each(|it| it.assign_ids(last));
    }

    pub fn child(&self, name: &str) -> Option<&Self> {
        self.children.iter().find(|it| it.name == name)
    }

    /// A field below this one that needs its doc, but has none in `stored`.
    pub fn lost_doc(&self, stored: &Self) -> Option<&Self> {
        self.children.iter().find_map(|child| {
            let stored = stored.children.iter().find(|it| it.id == child.id)?;
            let is_lost =
                stored.doc.is_none() && child.doc.as_ref().is_some_and(|it| !is_optional_doc(it));
            if is_lost { Some(child) } else { child.lost_doc(stored) }
        })
    }

    pub fn count(&self) -> usize {
        1 + self.children.iter().map(Self::count).sum::<usize>()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_schema_keeps_its_json() {
        let list = json!({"type": "list", "element-id": 5, "element-required": true, "element": "fixed[3]"});
        let map = json!({"type": "map", "key-id": 3, "key": "string", "value-id": 4, "value-required": false, "value": list});
        let schema = json!({"type": "struct", "fields": [
            {"id": 1, "name": "a", "required": true, "type": "decimal(9, 2)", "doc": "euros"},
            {"id": 2, "name": "b", "required": false, "type": map},
        ]});
        assert_eq!(Field::parse_row(&schema).unwrap().to_json(), schema);
    }

    #[test]
    fn a_decimal_has_the_fewest_bytes() {
        for precision in 1..=PRECISION_MAX {
            let fits = |bytes: &usize| 10_u128.pow(precision) <= 1 << (8 * bytes - 1);
            assert_eq!(Some(decimal_bytes(precision)), (1..=16).find(fits));
        }
    }
}
