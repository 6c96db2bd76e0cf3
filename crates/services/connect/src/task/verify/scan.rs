//! The worker's side of a source's scan.

use super::comparison::Comparison;
use super::{Phase, show};
use crate::offsets::{Offsets, Partition};
use crate::task::retention::Tables;
use headwater_connector::internal::Needed;
use headwater_connector::{
    Batch, ByteString, Error, Json, Progress, ScanContext, ScanTable, SourceContext, async_trait,
};
use parking_lot::Mutex;
use std::collections::BTreeSet;

pub(super) struct Scan<'a> {
    name: &'a str,
    offsets: Offsets,
    /// The verification's progress, and the one that the source may set.
    progress: &'a Progress,
    unused: Progress,
    wanted: BTreeSet<String>,
    rows_estimate: u64,
    tables: Mutex<Vec<ScanTable>>,
    /// The comparison, and the number of rows so far.
    rows: tokio::sync::Mutex<(Option<&'a mut Comparison>, u64)>,
    /// With it, the scan also asks for the schemas.
    pub topics: Option<&'a Tables<'a>>,
}

impl<'a> Scan<'a> {
    /// It wants the tables of the comparison's pending topics. Without a comparison it only lists the tables.
    pub fn new(
        name: &'a str,
        offsets: Offsets,
        progress: &'a Progress,
        comparison: Option<&'a mut Comparison>,
    ) -> Self {
        let topics = comparison.iter().flat_map(|it| &it.report.topics);
        let tables = Vec::from_iter(topics.filter(|it| it.is_pending).flat_map(|it| &it.tables));
        let wanted = tables.iter().map(|it| it.name.clone()).collect();
        let rows_estimate = tables.iter().map(|it| it.rows_estimate).fold(0, u64::saturating_add);
        let (unused, tables, rows) =
            (Progress::default(), Mutex::default(), (comparison, 0).into());
        Self { name, offsets, progress, unused, wanted, rows_estimate, tables, rows, topics: None }
    }

    /// The tables that the source has named.
    pub fn into_tables(self) -> Vec<ScanTable> {
        self.tables.into_inner()
    }
}

impl ScanContext for Scan<'_> {
    fn wants(&self, table: ScanTable) -> bool {
        let is_wanted = table.unreadable.is_none() && self.wanted.contains(&table.name);
        self.tables.lock().push(table);
        is_wanted
    }

    fn wants_schemas(&self) -> bool {
        self.topics.is_some()
    }
}

#[async_trait]
impl SourceContext for Scan<'_> {
    fn name(&self) -> &str {
        self.name
    }

    fn task(&self) -> (usize, usize) {
        (0, 1)
    }

    fn progress(&self) -> &Progress {
        &self.unused
    }

    async fn offset(&self, partition: &Json) -> Result<Option<Json>, Error> {
        Ok(self.committed(partition))
    }

    async fn send(&self, batch: Batch) -> Result<(), Error> {
        let mut rows = self.rows.lock().await;
        let (Some(comparison), done) = &mut *rows else { return Ok(()) };
        for row in batch.records {
            comparison.add_row(row).await?;
            *done += 1;
        }
        show(self.progress, Phase::Scanning, *done, self.rows_estimate);
        tokio::task::yield_now().await;
        Ok(())
    }

    fn note_table(&self, topic: &ByteString, needed: Needed) {
        self.topics.inspect(|it| it.note(topic, needed));
    }

    fn committed(&self, partition: &Json) -> Option<Json> {
        self.offsets.get(&Partition::new(partition)).cloned()
    }
}
