//! Decides which streams, tables, types and queries a caller may see and change. `key` is the key of an object's record.

use super::Caller;
use crate::catalogue::{Content, QUERY, SOURCE, TYPE};
use crate::refusal::{Outcome, Refusal};
use headwater_http::{Operation, Resource};
use headwater_sql_plan::{Catalog, Query, Source};
use headwater_sql_syntax::Name;

impl Caller {
    /// Requires the permission to change or remove an object, if it exists.
    pub fn need_control(&self, content: &Content, key: &str) -> Outcome {
        if self.owns(content, key) {
            return Ok(());
        }
        let catalog = &content.catalog;
        let is_type = key.strip_prefix(TYPE).is_some_and(|it| catalog.types().contains_key(it));
        let outcome = match ends(catalog, key) {
            Some((sources, sink)) => self
                .need_on_topics(Operation::Read, sources.iter().map(|source| &source.topic))
                .and_then(|()| self.need_on_source(Operation::Write, &sink.topic)),
            None if is_type || catalog.damaged().any(|(damaged, _)| damaged == key) => {
                self.need(Operation::Alter, Resource::Cluster)
            }
            None => Ok(()),
        };
        outcome.map_err(|Refusal { code, message }| {
            let (_, name) = key.split_once('/').unwrap_or_default();
            Refusal::new(code, format_args!("you have not created {name}, and {message}"))
        })
    }

    /// Requires the permission to see a stream, table or query, if it exists.
    pub fn need_sight(&self, content: &Content, key: &str) -> Outcome {
        match ends(&content.catalog, key).filter(|_| !self.owns(content, key)) {
            Some((_, sink)) => self.need_on_source(Operation::Describe, &sink.topic),
            None => Ok(()),
        }
    }

    /// The catalog without the streams, tables and queries that the caller may not see.
    pub fn visible(&self, content: &Content) -> Catalog {
        let (all, mut visible) = (&content.catalog, content.catalog.clone());
        let sources = all.sources().map(|it| (format!("{SOURCE}{}", it.name), &it.topic));
        let queries = all.queries().map(|it| (format!("{QUERY}{}", it.id), &it.sink.topic));
        for (key, topic) in sources.chain(queries) {
            if !self.owns(content, &key)
                && !self.allows(Operation::Describe, Resource::Topic(topic))
            {
                visible.apply(&key, None);
            }
        }
        visible
    }

    /// The error of a query may quote a record of its sources.
    pub fn sees_errors(&self, content: &Content, query: &Query) -> bool {
        self.owns(content, &format!("{QUERY}{}", query.id))
            || query
                .sources
                .iter()
                .all(|it| self.allows(Operation::Read, Resource::Topic(&it.topic)))
    }

    fn owns(&self, content: &Content, key: &str) -> bool {
        self.is_administrator() || content.creator(key) == Some(self.principal())
    }
}

/// The sources and the sink of a query. A stream or table is its own source and sink.
fn ends<'a>(catalog: &'a Catalog, key: &str) -> Option<(&'a [Source], &'a Source)> {
    if let Some(name) = key.strip_prefix(SOURCE) {
        let source = catalog.source(&Name::new(name)).ok()?;
        return Some((std::slice::from_ref(source), source));
    }
    let query = catalog.query(&Name::new(key.strip_prefix(QUERY)?)).ok()?;
    Some((&query.sources, &query.sink))
}
