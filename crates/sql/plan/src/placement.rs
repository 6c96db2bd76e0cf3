//! Brings the rows of a key to one task, whichever partitions the source's producers chose for them.
//!
//! A plan assumes that murmur2 of our own bytes of a key gives its partition. The rows of a topic that `decide` has not
//! trusted with that are moved to this partition first. Any other topic is read in place, and `key_check` watches it.

use crate::data::Key;
use crate::key_check::{Assumptions, Partitioner};
use crate::relation::Context;
use crate::runtime::refusal;
use crate::sample::OrderCheck;
use crate::settings::REPARTITIONED_TOPICS;
use crate::{Query, Source};
use headwater_sql_formats::Part;
use headwater_sql_syntax::SqlError;
use headwater_streams::{BoxError, Data, Stream};
use std::sync::Arc;

/// The repartition topic of a query with one source. Stored queries rely on the name.
const SOURCE: &str = "source";

/// The sources of a persistent query. The default moves nothing, and assumes nothing.
#[derive(Default)]
pub(crate) struct Sources {
    /// The source, if the query has no join.
    pub only: Option<Source>,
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
                let Some(check) = OrderCheck::of(self) else {
                    return self.repartition_as(rows, SOURCE, source);
                };
                let bytes_of = self.key_bytes(source)?;
                let (placed, misplaced) = rows.split_raw(move |key, _, partition| {
                    bytes_of(key).is_ok_and(|bytes| check.is_placed(&bytes, partition))
                });
                let moved = self.repartition_as(&misplaced, SOURCE, source)?;
                Ok(placed.assume_partitioned().merge(&moved))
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
        Ok(rows.repartition_by(name, self.key_bytes(source)?))
    }

    fn key_bytes(
        &self,
        source: &Source,
    ) -> Result<impl Fn(&Key) -> Result<Vec<u8>, BoxError> + use<>, SqlError> {
        let writer = source.with_layout(Part::Key, |layout| layout.writer(&self.runtime.registry));
        let writer = writer.map_err(refusal)?;
        Ok(move |key: &Key| -> Result<Vec<u8>, BoxError> {
            let mut bytes = Vec::new();
            writer.write(&key.values, &mut bytes)?;
            Ok(bytes)
        })
    }
}
