//! Decides whether the results of a query pass through a repartition topic on their way to the sink.
//!
//! If several tasks write to one partition, a backlog reaches it out of order. A query that reads the sink would then drop
//! rows as late, or join outdated ones. The repartition topic gives each partition one writer, which merges the rows by their time.

use super::{NewTopic, Planner};
use crate::Query;
use crate::relation::Context;
use crate::select::{Select, drops_key};
use crate::settings::{REPARTITION_RESULTS, RESULT_PARTITIONS};
use headwater_sql_syntax::{SourceKind, SqlError};
use headwater_streams::Topology;

impl Planner<'_> {
    /// Records the decision in the query's settings. `new_sink` is the topic that the statement creates.
    pub(super) fn order_results(
        &self,
        query: &mut Query,
        new_sink: Option<&NewTopic>,
    ) -> Result<(), SqlError> {
        query.settings.unset(RESULT_PARTITIONS);
        let existing = self.environment.topics.get(&query.sink.topic).map(|it| it.partitions);
        let Some(partitions) = new_sink.map(|it| it.partitions).or(existing) else { return Ok(()) };
        let is_wanted = match query.settings.flag(REPARTITION_RESULTS)? {
            Some(is_wanted) => is_wanted,
            // No query can read a table with windows.
            None if query.sink.kind == SourceKind::Table && query.sink.window.is_some() => false,
            None => self.mixes_partitions(query, partitions)?,
        };
        if is_wanted {
            query.settings.set(RESULT_PARTITIONS, &partitions.to_string());
        }
        Ok(())
    }

    /// Whether a partition of the sink would get rows from several tasks. It assumes the partitioner of Java's producer.
    fn mixes_partitions(&self, query: &Query, sink_partitions: i32) -> Result<bool, SqlError> {
        let (runtime, statement) = (self.environment.runtime(), query.select()?);
        let select =
            Select { query: &statement, sources: &query.sources, partitions: &query.partitions };
        let cx = Context::persistent(&runtime, &query.settings);
        let placed_by = select.build(&cx, &mut Topology::new("plan"))?.relation.placed_by;
        let stays = match query.sink.keys_count() {
            0 => !drops_key(&statement),
            _ => placed_by.as_ref() == Some(&query.sink.key_format),
        };
        let all_have = |count| query.partitions.values().all(|it| *it == count);
        Ok(!(all_have(1) || (stays && all_have(sink_partitions))))
    }
}
