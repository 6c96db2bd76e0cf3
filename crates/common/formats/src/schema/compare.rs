//! Equality, hash and debug text of schemas. Each ends on recursive types, and visits a shared type
//! once.

use super::{Schema, ShapeId, Type};
use crate::Value;
use crate::limits::SCHEMA_DEPTH_MAX;
use std::collections::BTreeSet;
use std::fmt;
use std::hash::{Hash, Hasher};

impl PartialEq for Schema {
    fn eq(&self, other: &Self) -> bool {
        if !same_head(self, other) {
            return false;
        }
        if self.shape_id() == other.shape_id() {
            return true;
        }
        let mut seen = BTreeSet::new();
        let mut waiting = vec![(self.clone(), other.clone())];
        while let Some((left, right)) = waiting.pop() {
            let ids = (left.shape_id(), right.shape_id());
            if ids.0 == ids.1 || !seen.insert(ids) {
                continue;
            }
            for (left, right) in left.parts().zip(right.parts()) {
                let schemas = (left.schema(), right.schema());
                if left.name() != right.name() || !same_head(&schemas.0, &schemas.1) {
                    return false;
                }
                if schemas.0.parts().len() > 0 {
                    waiting.push((schemas.0.into_owned(), schemas.1.into_owned()));
                }
            }
        }
        true
    }
}

impl Eq for Schema {}

fn same_head(left: &Schema, right: &Schema) -> bool {
    head(left) == head(right)
        && left.doc() == right.doc()
        && same_default(left.default_value(), right.default_value())
        && same_parameters(left.parameters(), right.parameters())
}

fn head(schema: &Schema) -> (Type, bool, Option<&str>, Option<i32>, usize) {
    (schema.kind(), schema.is_optional(), schema.name(), schema.version(), schema.parts().len())
}

/// NaN differs from itself as a number, but not as text.
fn same_default(left: Option<&Value>, right: Option<&Value>) -> bool {
    left == right || format!("{left:?}") == format!("{right:?}")
}

/// Connect compares parameters as maps, so their order does not count.
fn same_parameters(left: &[(String, String)], right: &[(String, String)]) -> bool {
    left == right || BTreeSet::from_iter(left) == BTreeSet::from_iter(right)
}

impl Hash for Schema {
    fn hash<H: Hasher>(&self, state: &mut H) {
        head(self).hash(state);
        self.parts().for_each(|part| (part.name(), part.schema().kind()).hash(state));
    }
}

impl fmt::Debug for Schema {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        describe(self, f, &mut BTreeSet::new(), 0)
    }
}

fn describe(
    schema: &Schema,
    f: &mut fmt::Formatter<'_>,
    seen: &mut BTreeSet<ShapeId>,
    depth: usize,
) -> fmt::Result {
    write!(f, "{}{}", schema.kind(), if schema.is_optional() { "?" } else { "" })?;
    schema.name().map_or(Ok(()), |name| write!(f, " {name}"))?;
    schema.version().map_or(Ok(()), |version| write!(f, " v{version}"))?;
    schema.doc().map_or(Ok(()), |doc| write!(f, " {doc:?}"))?;
    schema.parameters().iter().try_for_each(|(name, value)| write!(f, " {name}={value}"))?;
    schema.default_value().map_or(Ok(()), |default| write!(f, " = {default:?}"))?;
    if schema.parts().len() == 0 {
        return Ok(());
    }
    if depth >= SCHEMA_DEPTH_MAX || !seen.insert(schema.shape_id()) {
        return f.write_str(" {..}");
    }
    for part in schema.parts() {
        f.write_str(if part.index() == 0 { " {" } else { ", " })?;
        if schema.kind() == Type::Struct {
            write!(f, "{}: ", part.name())?;
        }
        describe(&part.schema(), f, seen, depth + 1)?;
    }
    f.write_str("}")
}
