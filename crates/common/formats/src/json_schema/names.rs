//! Finds the repeated and the misspelt members of a record.
//!
//! A schema allows undeclared members unless it says otherwise, and a record keeps them. So a valid record is rejected only
//! if a property with a default is missing, and a member has nearly its name. Readers would take the default for that value.

use super::defaults::{Defaults, Node};
use crate::FormatError;
use crate::json::raw::{Raw, nearest_field};
use crate::json::scan::Token;
use crate::limits::JSON_SCHEMA_COMPARISONS_MAX;
use std::collections::BTreeMap;

/// Shorter names, such as `id` and `ip`, are alike by chance.
const MISSPELT_BYTES_MIN: usize = 4;

/// The validator's verdict on the record.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Verdict {
    Valid,
    /// The search also names the members that explain this.
    Invalid,
}

pub(super) fn check(schema: &Defaults, json: Raw<'_>, verdict: Verdict) -> Result<(), FormatError> {
    Search { schema, verdict, comparisons_left: JSON_SCHEMA_COMPARISONS_MAX }.value(json, vec![0])
}

struct Search<'a> {
    schema: &'a Defaults,
    verdict: Verdict,
    comparisons_left: usize,
}

type Members<'a> = BTreeMap<&'a str, Raw<'a>>;

impl Search<'_> {
    /// `schemas` are the nodes that describe the value.
    fn value(&mut self, json: Raw<'_>, schemas: Vec<usize>) -> Result<(), FormatError> {
        let is_nested = |json: &Raw<'_>| matches!(json.token(), Token::Array | Token::Object);
        match json.token() {
            Token::Object => {
                let given = json.members()?;
                let members: Members<'_> = given.iter().map(|(name, it)| (&**name, *it)).collect();
                let nodes = self.schema.applicable(schemas, json, &members);
                for (name, value) in &members {
                    self.name(name, &nodes, &members).map_err(|error| error.in_field(name))?;
                    if is_nested(value) {
                        let schemas = nodes.iter().filter_map(|node| node.member(name)).collect();
                        self.value(*value, schemas).map_err(|error| error.in_field(name))?;
                    }
                }
            }
            Token::Array => {
                let nodes = self.schema.applicable(schemas, json, &Members::new());
                for (index, item) in json.items().enumerate().filter(|it| is_nested(&it.1)) {
                    let schemas = nodes.iter().filter_map(|node| node.item(index)).collect();
                    self.value(item, schemas).map_err(|error| error.at_index(index))?;
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn name(
        &mut self,
        name: &str,
        nodes: &[&Node],
        members: &Members<'_>,
    ) -> Result<(), FormatError> {
        if nodes.iter().any(|node| node.properties.contains_key(name)) {
            return Ok(());
        }
        let unknown = |meant| Err(FormatError::data("the schema has no such field").suggest(meant));
        let is_invalid = self.verdict == Verdict::Invalid;
        if is_invalid && let Some(closed) = nodes.iter().find(|node| node.is_closed) {
            return unknown(nearest_field(name, closed.properties.keys().map(String::as_str)));
        }
        if name.len() < MISSPELT_BYTES_MIN || nodes.iter().any(|node| node.expects_others) {
            return Ok(());
        }
        let defaulted = nodes.iter().flat_map(|node| &node.defaulted).map(|(name, _)| name);
        let required = nodes.iter().filter(|_| is_invalid).flat_map(|node| &node.required);
        let needed = defaulted.chain(required).map(String::as_str).take(self.comparisons_left);
        let needed = needed.inspect(|_| self.comparisons_left -= 1);
        match nearest_field(name, needed.filter(|it| !members.contains_key(it))) {
            None => Ok(()),
            meant => unknown(meant),
        }
    }
}
