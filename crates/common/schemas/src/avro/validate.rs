//! The checks of names and defaults that only a new schema must pass.

use super::model::{Field, Kind, NodeId, Types};
use crate::InvalidSchema;
use crate::json::Json;
use crate::limits::{AVRO_STEPS_MAX, JSON_DEPTH_MAX};

pub(super) fn validate(types: &Types) -> Result<(), InvalidSchema> {
    let mut defaults = Defaults { types, steps: 0 };
    for node in types.nodes() {
        let Some(named) = node.kind.named() else { continue };
        let owner = named.name.full();
        let symbols = if let Kind::Enum { symbols, .. } = &node.kind { &symbols[..] } else { &[] };
        // Java's Avro took any namespace before 1.12, and Debezium's often have a hyphen.
        let mut names = std::iter::once(named.name.simple())
            .chain(named.aliases.iter().map(|alias| alias.simple()))
            .chain(symbols.iter().map(String::as_str))
            .chain(node.kind.fields().iter().map(|field| field.name.as_str()));
        if let Some(name) = names.find(|name| !is_name(name)) {
            return Err(InvalidSchema::new(format!(
                "the name {name:?} in {owner} is not valid: a name starts with a letter or _, \
                 and has only letters, digits and _"
            )));
        }
        for field in node.kind.fields() {
            let Some(default) = &field.default else { continue };
            let problem = match defaults.fits_field(field, default, 0) {
                Some(true) => continue,
                Some(false) => {
                    let (default, kind) = (default.to_string(), types.kind(field.node));
                    format!("the default {default:.80} does not fit the type {}", kind.full_name())
                }
                None => "the default contains itself or is too complex to check".into(),
            };
            return Err(InvalidSchema::new(format!("field {owner}.{}: {problem}", field.name)));
        }
    }
    Ok(())
}

/// Java accepts the letters and digits of every script, if they fit in 16 bits.
fn is_name(name: &str) -> bool {
    let is_allowed = |one: char| one == '_' || one.is_alphanumeric() && one.len_utf16() == 1;
    name.starts_with(|first: char| !first.is_numeric()) && name.chars().all(is_allowed)
}

struct Defaults<'a> {
    types: &'a Types,
    steps: usize,
}

impl Defaults<'_> {
    /// The parser keeps a string as the default of a float only for NaN and the infinities.
    fn fits_field(&mut self, field: &Field, default: &Json, depth: usize) -> Option<bool> {
        match (self.types.kind(field.node), default) {
            (Kind::Float | Kind::Double, Json::String(_)) => Some(true),
            _ => self.fits(field.node, default, depth),
        }
    }

    /// Java's `isValidDefault`, which takes any string for an enum or a fixed. `None` means that
    /// the check reached a bound.
    fn fits(&mut self, id: NodeId, value: &Json, depth: usize) -> Option<bool> {
        self.steps += 1;
        if self.steps > AVRO_STEPS_MAX || depth > 2 * JSON_DEPTH_MAX {
            return None;
        }
        // Each search stops at the first answer that decides, or at a bound.
        let (depth, is_not_true) = (depth + 1, |fits: &Option<bool>| *fits != Some(true));
        match (self.types.kind(id), value) {
            (Kind::Null, Json::Null)
            | (Kind::Boolean, Json::Bool(_))
            | (Kind::Float | Kind::Double, Json::Number(_))
            | (Kind::String | Kind::Bytes, Json::String(_))
            | (Kind::Enum { .. } | Kind::Fixed { .. }, Json::String(_)) => Some(true),
            (Kind::Int, _) => Some(value.as_i64().is_some_and(|int| i32::try_from(int).is_ok())),
            (Kind::Long, _) => Some(value.as_i64().is_some()),
            (Kind::Array(inner), Json::Array(items)) => {
                let mut all = items.iter().map(|item| self.fits(*inner, item, depth));
                all.find(is_not_true).unwrap_or(Some(true))
            }
            (Kind::Map(inner), Json::Object(members)) => {
                let mut all = members.iter().map(|(_, item)| self.fits(*inner, item, depth));
                all.find(is_not_true).unwrap_or(Some(true))
            }
            (Kind::Union(branches), _) => {
                let mut all = branches.iter().map(|branch| self.fits(*branch, value, depth));
                all.find(|fits| *fits != Some(false)).unwrap_or(Some(false))
            }
            (Kind::Record { fields, .. }, Json::Object(members)) => {
                let mut all = fields.iter().map(|field| {
                    self.steps += members.len() / 16;
                    match (value.get(&field.name), &field.default) {
                        (Some(given), _) => self.fits(field.node, given, depth),
                        (None, Some(default)) => self.fits_field(field, default, depth),
                        (None, None) => Some(false),
                    }
                });
                all.find(is_not_true).unwrap_or(Some(true))
            }
            _ => Some(false),
        }
    }
}
