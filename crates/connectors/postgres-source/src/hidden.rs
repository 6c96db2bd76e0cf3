//! Keeps an excluded or masked column from reaching Kafka under another name. It does no I/O.
//!
//! The config matches names, but a column's name changes with a rename, and differs in each partition. So a column
//! must be hidden under the name of a change if it is hidden under its last name, today's name, or its root's name.

use crate::catalog::{Definition, Known};
use crate::pgoutput::Relation;
use headwater_connector::{Error, Json, json};
use headwater_debezium::gaps::load_field;
use headwater_debezium::settings::Common;
use std::collections::BTreeMap;

/// The offset's field. It is JSON in a text: the version, and then `[table's OID, column's number, full name]` for
/// each column.
pub(crate) const FIELD: &str = "headwater_hidden";
const VERSION: u64 = 1;
/// An offset must fit into one record. A restart forgets the further columns, which belong to the oldest tables.
const COLUMNS_MAX: usize = 1000;

/// The last names of the hidden columns.
#[derive(Debug, Default)]
pub(crate) struct Hidden {
    names: BTreeMap<(u32, usize), String>,
    /// The stored form, if it is up to date.
    text: Option<String>,
}

impl Hidden {
    pub(crate) fn load(offset: Option<&Json>) -> Result<Self, Error> {
        let column = |entry: &Json| {
            let [oid, number, name] = entry.as_array()?.as_slice() else { return None };
            let key = (oid.as_u64()?.try_into().ok()?, number.as_u64()?.try_into().ok()?);
            Some((key, name.as_str()?.to_owned()))
        };
        let parse = |text: &str| {
            let list: Json = text.parse().ok()?;
            let (_, columns) = list.as_array()?.split_first().filter(|it| *it.0 == VERSION)?;
            Some(Self { names: columns.iter().map(column).collect::<Option<_>>()?, text: None })
        };
        load_field(offset, FIELD, parse).map(Option::unwrap_or_default)
    }

    /// The value of [`FIELD`].
    pub(crate) fn text(&mut self) -> Option<&str> {
        let columns = self.names.iter().rev().take(COLUMNS_MAX);
        let columns = columns.map(|((oid, number), name)| json!([oid, number, name]));
        let build = || Json::from_iter([VERSION.into()].into_iter().chain(columns)).to_string();
        (!self.names.is_empty()).then(|| self.text.get_or_insert_with(build).as_str())
    }

    /// `aligned` has today's column for each column of `relation`.
    pub(crate) fn check(
        &mut self,
        common: &Common,
        relation: &Relation,
        definition: &Definition,
        aligned: &[Option<&Known>],
    ) -> Result<(), Error> {
        let name = format!("{}.{}", relation.schema, relation.name);
        let tables = || definition.names.iter().chain([&name]);
        for (attribute, now) in relation.columns.iter().zip(aligned) {
            let own = format!("{name}.{}", attribute.name);
            let key = now.map(|now| (relation.oid, now.number));
            let last = key.and_then(|key| self.names.get(&key));
            if common.hides(&own) {
                if let Some(key) = key.filter(|_| last != Some(&own)) {
                    self.names.insert(key, own);
                    self.text = None;
                }
                continue;
            }
            let may_be_same = |it: &&Known| match now {
                Some(now) => now.number == it.number,
                None => {
                    it.attribute.type_oid == attribute.type_oid && !aligned.contains(&Some(*it))
                }
            };
            let columns = definition.columns.iter().filter(may_be_same).map(|it| &it.attribute);
            let mut others = columns
                .chain([attribute])
                .flat_map(|column| tables().map(move |table| format!("{table}.{}", column.name)))
                .chain(last.cloned());
            if let Some(other) = others.find(|other| *other != own && common.hides(other))
                && common.columns.allows(&own)
            {
                return Err(Error::fatal(format!(
                    "the config hides {other}, but records would show its values as {own}: write \
                     ({other}|{own}) in column.exclude.list or in the mask"
                )));
            }
        }
        Ok(())
    }
}
