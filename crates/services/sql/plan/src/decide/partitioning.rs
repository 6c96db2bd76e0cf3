//! Decides which rows of a query pass through a repartition topic although they keep their key.
//!
//! A producer may spell a key in another way than we do, and may have another partitioner. So a query repartitions a
//! source before it keeps state by its key, unless our own queries have placed the keys.
//!
//! If several tasks write to one partition, a backlog reaches it out of order. A query that reads the sink would then drop
//! rows as late, or join outdated ones. A repartition of the results gives each partition one writer, which merges the rows
//! by their time. Even a filter needs it if its source has another partitioner, because the sink places each key by its hash.

use super::{NewTopic, Planner};
use crate::relation::Context;
use crate::select::{Select, drops_key};
use crate::settings::{
    COMPARES_TIMES, CONVERTS_TIMES, EXACT_SUMS, REPARTITION_RESULTS, REPARTITION_SOURCES,
    REPARTITIONED_TOPICS, RESULT_PARTITIONS, SINK_PARTITIONS,
};
use crate::{Query, QueryKind, Source};
use headwater_sql_formats::{Format, Part};
use headwater_sql_syntax::{SourceKind, SqlError};
use headwater_streams::Topology;

impl Planner<'_> {
    /// Records the decisions in the settings of a new or reset query. `new_sink` is the topic that the statement creates.
    pub(super) fn decide_partitioning(
        &self,
        query: &mut Query,
        new_sink: Option<&NewTopic>,
    ) -> Result<(), SqlError> {
        for name in [REPARTITIONED_TOPICS, RESULT_PARTITIONS] {
            query.settings.unset(name);
        }
        query.settings.set(COMPARES_TIMES, "true");
        if query.keys_depend_on_units() {
            query.settings.set(CONVERTS_TIMES, "true");
        }
        if query.sums_doubles(&self.environment.runtime())? {
            query.settings.set(EXACT_SUMS, "true");
        }
        let is_automatic = query.settings.flag(REPARTITION_SOURCES)?.is_none();
        if is_automatic {
            let mut topics = query.topics_read_in_place(&self.environment.runtime())?;
            topics.retain(|topic| !self.has_own_keys(query, topic));
            if !topics.is_empty() {
                query.settings.set(REPARTITIONED_TOPICS, &topics.join(","));
            }
        }
        let existing = self.environment.topics.get(&query.sink.topic).map(|it| it.partitions);
        let partitions = new_sink.map(|it| it.partitions).or(existing);
        let Some(partitions) = partitions.filter(|_| query.kind != QueryKind::SourceTable) else {
            return Ok(());
        };
        if new_sink.is_some() {
            query.settings.set(SINK_PARTITIONS, &partitions.to_string());
        }
        let is_wanted = match query.settings.flag(REPARTITION_RESULTS)? {
            Some(is_wanted) => is_wanted,
            // A view's result has no order of time to keep.
            None if query.view.is_some() => false,
            // No query can read a table with windows.
            None if query.sink.kind == SourceKind::Table && query.sink.window.is_some() => false,
            None => {
                self.mixes_partitions(query, partitions)?
                    || (is_automatic && self.may_move_keys(query))
            }
        };
        if is_wanted {
            query.settings.set(RESULT_PARTITIONS, &partitions.to_string());
        }
        Ok(())
    }

    /// Whether a query has created this source topic of `reader`, and each key is where its hash says.
    fn has_own_keys(&self, reader: &Query, topic: &str) -> bool {
        let count = reader.partitions.get(topic).map(i32::to_string);
        let key = |it: &Source| (it.key_format.clone(), it.part(Part::Key), it.window);
        let is_read_as_written = |writer: &Query| {
            reader.sources.iter().all(|it| it.topic != topic || key(it) == key(&writer.sink))
        };
        self.writers(topic).any(|it| it.settings.get(SINK_PARTITIONS) == count.as_deref())
            && self.writers(topic).all(is_read_as_written)
    }

    /// Whether a query without state may read a key outside the partition of its hash. A sink with several writers has
    /// no order anyway.
    fn may_move_keys(&self, query: &Query) -> bool {
        let ([source], sink) = (query.sources.as_slice(), &query.sink) else { return false };
        sink.kind == SourceKind::Stream
            && sink.keys_count() > 0
            && query.partitions.values().any(|count| *count > 1)
            && !self.has_own_keys(query, &source.topic)
            && self.writers(&sink.topic).all(|it| it.id == query.id)
    }

    fn writers(&self, topic: &str) -> impl Iterator<Item = &Query> {
        let all = self.catalog.queries();
        all.filter(move |it| it.kind != QueryKind::SourceTable && it.sink.topic == topic)
    }

    /// Whether a partition of the sink would get rows from several tasks, even if each key is where its hash says.
    fn mixes_partitions(&self, query: &Query, sink_partitions: i32) -> Result<bool, SqlError> {
        let (runtime, statement, sink) = (self.environment.runtime(), query.select()?, &query.sink);
        let select =
            Select { query: &statement, sources: &query.sources, partitions: &query.partitions };
        let cx = Context::of(query, &runtime);
        let placed_by = select.build(&cx, &mut Topology::new("plan"))?.relation.placed_by;
        // The bytes of a JSON object hold the names of the key's columns.
        let is_renamed = sink.key_format.format == Format::Json
            && !sink.key_format.unwraps(Part::Key, sink.keys_count())
            && query.sources.iter().all(|it| it.part(Part::Key) != sink.part(Part::Key));
        let stays = match sink.keys_count() {
            0 => !drops_key(&statement),
            _ => placed_by.as_ref() == Some(&sink.key_format) && !is_renamed,
        };
        let all_have = |count| query.partitions.values().all(|it| *it == count);
        Ok(!(all_have(1) || (stays && all_have(sink_partitions))))
    }
}
