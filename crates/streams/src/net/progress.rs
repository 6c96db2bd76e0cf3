//! What an application has done with its records, and how far it has come.

/// The progress of one copy of an application. The counts cover its committed work since its start.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Progress {
    /// Records that were read from source topics.
    pub records_in: u64,
    /// Records that were written to sink topics.
    pub records_out: u64,
    /// Records that came after the grace period of at least one of their windows.
    pub late: u64,
    /// Records that lacked a key or a value, or were skipped after an error.
    pub skipped: u64,
    /// Offsets that were deleted, or passed by an offset reset, before they were read.
    pub missed: u64,
    /// The times that an input was rewound or a store was rebuilt, because a log had lost records that were read.
    pub rewinds: u64,
    /// Offsets that are still to process, in source and repartition topics.
    pub lag: u64,
    /// The event time of the slowest task with lag. Without lag it is the newest event time.
    pub watermark: Option<i64>,
    /// The partitions, as `TOPIC-NUMBER`, that have held a task back for a second or more.
    pub waiting_for: Vec<String>,
}

impl Progress {
    pub(super) fn add_counts(&mut self, other: &Self) {
        self.records_in += other.records_in;
        self.records_out += other.records_out;
        self.late += other.late;
        self.skipped += other.skipped;
        self.missed += other.missed;
        self.rewinds += other.rewinds;
    }

    pub(super) fn with_tasks(self, tasks: &[super::TaskStatus]) -> Self {
        let slowest = tasks.iter().filter(|it| it.lag > 0).filter_map(|it| it.stream_time).min();
        let watermark = slowest.or_else(|| tasks.iter().filter_map(|it| it.stream_time).max());
        let mut waiting_for = Vec::from_iter(tasks.iter().filter_map(|it| it.waiting_for.clone()));
        waiting_for.sort();
        waiting_for.dedup();
        Self { lag: tasks.iter().map(|it| it.lag).sum(), watermark, waiting_for, ..self }
    }
}
