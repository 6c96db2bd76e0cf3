//! All streams, tables, types and persistent queries. The catalog changes only through records.
//!
//! Each object is one record, and no record refers to another. So the records may come in any order,
//! and a damaged one breaks only its own object.

use crate::{Query, QueryKind, Source};
use headwater_sql_syntax::{Identifier, Name, SourceKind, SqlError, SqlType, Types, parse_type};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

const VERSION: u32 = 1;
/// A record stays below a broker's default for `message.max.bytes`.
const RECORD_BYTES_MAX: usize = 1_000_000;

/// The objects of one service.
#[derive(Clone, Debug, Default)]
pub struct Catalog {
    sources: BTreeMap<String, Arc<Source>>,
    queries: BTreeMap<String, Arc<Query>>,
    types: Arc<Types>,
    /// The reasons, by the keys of the records.
    damaged: BTreeMap<String, String>,
}

/// A record of the catalog's topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// `source/NAME`, `type/NAME` or `query/ID`.
    pub key: String,
    /// JSON with a version. `None` removes the object.
    pub value: Option<Vec<u8>>,
}

/// The kinds of object. Each has its own names.
#[derive(Clone, Copy)]
pub(crate) enum Object {
    Source,
    Type,
    Query,
}

#[derive(Serialize, Deserialize)]
struct Record<T> {
    version: u32,
    object: T,
}

impl Object {
    fn key(self, name: &str) -> String {
        let prefix = match self {
            Self::Source => "source",
            Self::Type => "type",
            Self::Query => "query",
        };
        format!("{prefix}/{name}")
    }

    pub fn removal(self, name: &str) -> Change {
        Change { key: self.key(name), value: None }
    }

    /// Refuses an object that the catalog could not read back.
    fn change(self, name: &str, object: impl Serialize) -> Result<Change, SqlError> {
        let refuse = |reason: &dyn std::fmt::Display| {
            SqlError::new(format!("the catalog cannot keep {}: {reason}", Identifier(name)))
        };
        let value = serde_json::to_vec(&Record { version: VERSION, object });
        let (key, value) = (self.key(name), value.map_err(|error| refuse(&error))?);
        if key.len() + value.len() > RECORD_BYTES_MAX {
            return Err(refuse(&format!("its record exceeds {RECORD_BYTES_MAX} bytes")));
        }
        Catalog::default().put(&key, Some(&value)).map_err(|reason| refuse(&reason))?;
        Ok(Change { key, value: Some(value) })
    }
}

impl Change {
    pub(crate) fn source(source: &Source) -> Result<Self, SqlError> {
        Object::Source.change(&source.name, source)
    }

    pub(crate) fn query(query: &Query) -> Result<Self, SqlError> {
        Object::Query.change(&query.id, query)
    }

    pub(crate) fn ty(name: &str, ty: &SqlType) -> Result<Self, SqlError> {
        Object::Type.change(name, ty.to_string())
    }
}

impl Catalog {
    /// Applies a record. If the record is damaged, its object cannot be used, but it can be dropped.
    pub fn apply(&mut self, key: &str, value: Option<&[u8]>) {
        match self.put(key, value) {
            Ok(()) => self.damaged.remove(key),
            Err(reason) => self.damaged.insert(key.to_owned(), reason),
        };
    }

    fn put(&mut self, key: &str, value: Option<&[u8]>) -> Result<(), String> {
        match key.split_once('/') {
            Some(("source", name)) => replace(&mut self.sources, name, value, |it| &it.name),
            Some(("query", id)) => replace(&mut self.queries, id, value, |it| &it.id),
            Some(("type", name)) => {
                let types = Arc::make_mut(&mut self.types);
                types.remove(name);
                if let Some(value) = value {
                    let ty = parse_type(&parse::<String>(value)?, &Types::new());
                    types.insert(name.to_owned(), ty.map_err(|error| error.message)?);
                }
                Ok(())
            }
            _ if value.is_none() => Ok(()),
            _ => Err("this release does not know that kind of object".to_owned()),
        }
    }

    /// A stream or a table.
    ///
    /// # Errors
    /// It does not exist, or its record is damaged.
    pub fn source(&self, name: &Name) -> Result<&Source, SqlError> {
        self.find_source(name)?.ok_or_else(|| unknown("stream or table", name, &self.sources))
    }

    pub(crate) fn find_source(&self, name: &Name) -> Result<Option<&Source>, SqlError> {
        self.check(Object::Source, name)?;
        Ok(self.sources.get(&name.text).map(Arc::as_ref))
    }

    /// All streams and tables, by name.
    pub fn sources(&self) -> impl Iterator<Item = &Source> {
        self.sources.values().map(Arc::as_ref)
    }

    /// A persistent query.
    ///
    /// # Errors
    /// It does not exist, or its record is damaged.
    pub fn query(&self, id: &Name) -> Result<&Query, SqlError> {
        self.check(Object::Query, id)?;
        let found = self.queries.get(&id.text).map(Arc::as_ref);
        found.ok_or_else(|| unknown("persistent query", id, &self.queries))
    }

    /// All persistent queries, by id.
    pub fn queries(&self) -> impl Iterator<Item = &Query> {
        self.queries.values().map(Arc::as_ref)
    }

    /// The types that `CREATE TYPE` has named.
    pub fn types(&self) -> &Types {
        &self.types
    }

    /// The key of each damaged record, with the reason.
    pub fn damaged(&self) -> impl Iterator<Item = (&str, &str)> {
        self.damaged.iter().map(|(key, reason)| (key.as_str(), reason.as_str()))
    }

    /// The queries that read a source, without the one that only keeps the rows of a source table.
    pub fn readers<'a>(&'a self, source: &str) -> impl Iterator<Item = &'a Query> {
        self.queries().filter(move |query| {
            query.kind != QueryKind::SourceTable && query.sources.iter().any(|it| it.name == source)
        })
    }

    /// The queries that write to a source, or keep its rows.
    pub fn writers<'a>(&'a self, source: &str) -> impl Iterator<Item = &'a Query> {
        self.queries().filter(move |query| query.sink.name == source)
    }

    /// The query whose store holds the rows of a table.
    ///
    /// # Errors
    /// The name is no table, or no query keeps its rows.
    pub fn keeper(&self, table: &Name) -> Result<&Query, SqlError> {
        let source = self.source(table)?;
        self.owner(&source.name).filter(|_| source.kind == SourceKind::Table).ok_or_else(|| {
            table.error(format!(
                "no query keeps the rows of {}: add EMIT CHANGES, or ask a table that \
                 CREATE TABLE AS SELECT or CREATE SOURCE TABLE has made",
                source.title()
            ))
        })
    }

    /// The query that came with a source, and ends with it.
    pub(crate) fn owner(&self, source: &str) -> Option<&Query> {
        self.writers(source).find(|query| query.kind != QueryKind::Insert)
    }

    pub(crate) fn is_damaged(&self, object: Object, name: &str) -> bool {
        self.damaged.contains_key(&object.key(name))
    }

    fn check(&self, object: Object, name: &Name) -> Result<(), SqlError> {
        self.damaged.get(&object.key(&name.text)).map_or(Ok(()), |reason| {
            Err(name.error(format!(
                "the catalog's record of {name} cannot be read ({reason}): \
                 remove the object with DROP or TERMINATE, and create it again"
            )))
        })
    }
}

fn replace<T: DeserializeOwned>(
    objects: &mut BTreeMap<String, Arc<T>>,
    name: &str,
    value: Option<&[u8]>,
    name_of: fn(&T) -> &String,
) -> Result<(), String> {
    objects.remove(name);
    if let Some(value) = value {
        let object = parse(value)?;
        if name_of(&object) != name {
            return Err("it describes another object".to_owned());
        }
        objects.insert(name.to_owned(), Arc::new(object));
    }
    Ok(())
}

fn parse<T: DeserializeOwned>(value: &[u8]) -> Result<T, String> {
    fn record<T: DeserializeOwned>(value: &[u8]) -> Result<Record<T>, String> {
        serde_json::from_slice(value).map_err(|error| error.to_string())
    }
    match record::<serde::de::IgnoredAny>(value)?.version {
        VERSION => Ok(record(value)?.object),
        other => Err(format!("it has version {other}, and this release reads version {VERSION}")),
    }
}

pub(crate) fn unknown<T>(what: &str, name: &Name, known: &BTreeMap<String, T>) -> SqlError {
    let error = name.error(format!("there is no {what} {name}"));
    match headwater_sql_syntax::nearest(&name.text, known.keys()) {
        Some(near) => name.error(format!("{}. Did you mean {}?", error.message, Identifier(near))),
        None => error,
    }
}
