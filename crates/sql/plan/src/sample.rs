//! Saves a repartition that only keeps the sink in the order of time, if a sample shows that no key would move.
//!
//! The query's rows stay right if a later key is misplaced. Its sink then loses that order, so the query warns.

use crate::key_check::Partitioner;
use crate::relation::Context;
use crate::runtime::refusal;
use crate::settings::SAMPLED_KEYS;
use crate::{Log, Problem, ProblemKind, Query, Runtime};
use headwater_sql_formats::{Part, RowReader, RowWriter};
use headwater_sql_syntax::SqlError;
use headwater_streams::Draft;
use std::collections::BTreeSet;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

/// A smaller topic says too little about its producers.
const RECORDS_MIN: usize = 1_000;
/// Another partitioner may place fewer keys right by chance.
const KEYS_MIN: usize = 20;

/// The keys of some records of a query's only source.
pub struct KeySample {
    reader: RowReader,
    writer: RowWriter,
    partitioner: Partitioner,
    partitions: i32,
    records_count: usize,
    /// At most [`KEYS_MIN`].
    keys: BTreeSet<Vec<u8>>,
    has_misplaced: bool,
}

impl KeySample {
    /// An empty sample for the query in [`Decision::sampled`](crate::Decision::sampled).
    ///
    /// # Errors
    /// The query's record is inconsistent.
    pub fn new(
        query: &Query,
        runtime: &Runtime,
        partitioner: Partitioner,
    ) -> Result<Self, SqlError> {
        let source =
            query.sources.first().ok_or_else(|| SqlError::new("the query has no source"))?;
        let registry = &runtime.registry;
        Ok(Self {
            reader: source.with_layout(Part::Key, |it| it.reader(registry)).map_err(refusal)?,
            writer: source.with_layout(Part::Key, |it| it.writer(registry)).map_err(refusal)?,
            partitioner,
            partitions: query.partitions.get(&source.topic).copied().unwrap_or(1),
            records_count: 0,
            keys: BTreeSet::new(),
            has_misplaced: false,
        })
    }

    /// Takes the key of a record. An unreadable key does not count, because the query skips its record.
    pub fn add(&mut self, key: &[u8], partition: i32) {
        let (mut values, mut own) = (Vec::new(), Vec::new());
        if matches!(self.reader.read(key, &mut values), Ok(true))
            && matches!(self.writer.write(&values, &mut own), Ok(true))
        {
            self.has_misplaced |= (self.partitioner)(&own, self.partitions) != partition;
            self.records_count += 1;
            if self.keys.len() < KEYS_MIN {
                self.keys.insert(own);
            }
        }
    }

    /// Whether the sample is large enough, and each key lies in the partition of its hash.
    pub fn is_hashed(&self) -> bool {
        !self.has_misplaced && self.records_count >= RECORDS_MIN && self.keys.len() >= KEYS_MIN
    }
}

/// Checks the keys of a running query whose plan follows a sample.
pub(crate) struct OrderCheck {
    partitioner: Option<Partitioner>,
    partitions: i32,
    topic: String,
    warning: String,
    has_warned: AtomicBool,
    log: Log,
}

impl OrderCheck {
    /// Gives `None` for any other plan.
    pub fn of(cx: &Context<'_>) -> Option<Self> {
        cx.settings.get(SAMPLED_KEYS)?;
        let (topic, assumptions) = (&cx.sources.only.as_ref()?.topic, &cx.sources.assumptions);
        Some(Self {
            partitioner: cx.sources.partitioner,
            partitions: assumptions.partitions_of(topic)?,
            topic: topic.clone(),
            warning: format!(
                "A key of the topic {topic} is not in the partition of its hash. The query's rows are \
                 right, but out of order, so a window or a join that reads them may miss some. \
                 Run RESET QUERY {};",
                assumptions.query
            ),
            has_warned: AtomicBool::new(false),
            log: cx.runtime.log.clone(),
        })
    }

    /// Checks the key of a result.
    #[inline]
    pub fn check(&self, draft: &Draft<'_>) {
        if draft.has_key {
            self.is_placed(draft.key, draft.task_partition);
        }
    }

    /// Whether our own bytes of a key belong in this partition. The first key that does not causes a warning.
    #[inline]
    pub fn is_placed(&self, key: &[u8], partition: i32) -> bool {
        let Some(partitioner) = self.partitioner else { return false };
        let is_placed = partitioner(key, self.partitions) == partition;
        if !is_placed && !self.has_warned.load(Relaxed) {
            let message = format_args!("a key in {}-{partition} is misplaced", self.topic);
            let problem = Problem::new(ProblemKind::Read, message, Some(&self.topic));
            (self.log)(problem.with_target(Part::Key).with_warning(&self.warning));
            self.has_warned.store(true, Relaxed);
        }
        is_placed
    }
}
