//! Brings the rows of a key to one task, whichever partitions the source's producers chose for them.
//!
//! A plan assumes that murmur2 of our own bytes of a key gives its partition. The rows of a topic that `decide` has not
//! trusted with that are moved to this partition first. Any other topic is read in place, and `key_check` watches it.

use crate::data::Key;
use crate::key_check::{Assumptions, Partitioner};
use crate::relation::Context;
use crate::runtime::refusal;
use crate::settings::REPARTITIONED_TOPICS;
use crate::{Query, Source};
use headwater_sql_formats::Part;
use headwater_sql_syntax::SqlError;
use headwater_streams::{Data, Stream};
use std::sync::Arc;

/// The repartition topic of a query with one source. Stored queries rely on the name.
const SOURCE: &str = "source";

/// The sources of a persistent query. The default moves nothing, and assumes nothing.
#[derive(Default)]
pub(crate) struct Sources {
    /// The source, if the query has no join.
    only: Option<Source>,
    pub assumptions: Arc<Assumptions>,
    /// Without it, the query checks no key.
    pub partitioner: Option<Partitioner>,
}

impl Sources {
    pub fn of(query: &Query) -> Self {
        let only = query.sources.first().filter(|_| query.sources.len() == 1).cloned();
        Self { only, assumptions: Arc::new(Assumptions::of(query)), partitioner: None }
    }
}

impl Context<'_> {
    /// The rows of `FROM`, ready for a store by their key. The rows of a join are there already.
    pub fn gather<V: Data>(&self, rows: &Stream<Key, V>) -> Result<Stream<Key, V>, SqlError> {
        match &self.sources.only {
            Some(source) if !self.repartitions_sources()? && !self.read_in_place(&source.topic) => {
                if source.key_format.format.has_registry() {
                    return Ok(rows.repartition(SOURCE));
                }
                // The sink has the same bytes as a rule, so the results need no second move.
                self.repartition_as(rows, SOURCE, source)
            }
            _ => Ok(rows.assume_partitioned()),
        }
    }

    /// Whether a topic's rows must move, even if they keep their key.
    pub fn must_repartition(&self, topic: &str) -> bool {
        let topics = self.settings.get(REPARTITIONED_TOPICS).unwrap_or_default();
        topics.split(',').any(|it| it == topic)
    }

    /// Makes the plan rely on the partitions of a topic's keys. Gives false if it must not.
    pub fn read_in_place(&self, topic: &str) -> bool {
        let stays = !self.must_repartition(topic);
        if stays {
            self.sources.assumptions.rely_on(topic);
        }
        stays
    }

    /// Moves each row to the partition that our own bytes of its key have in the topic of `source`.
    pub fn repartition_as<V: Data>(
        &self,
        rows: &Stream<Key, V>,
        name: &str,
        source: &Source,
    ) -> Result<Stream<Key, V>, SqlError> {
        self.sources.assumptions.rely_on_own_bytes();
        let writer = source.with_layout(Part::Key, |layout| layout.writer(&self.runtime.registry));
        let writer = writer.map_err(refusal)?;
        Ok(rows.repartition_by(name, move |key| {
            let mut bytes = Vec::new();
            writer.write(&key.values, &mut bytes)?;
            Ok(bytes)
        }))
    }
}
