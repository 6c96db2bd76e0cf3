//! The size of a task's batches, and its warnings about tables.

use crate::envelope::now_nanos;
use crate::gaps::{Cause, Gaps};
use crate::incremental::{Incremental, Signal};
use crate::settings::Common;
use headwater_connector::{Error, Json, SourceContext};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::fmt::Display;

/// A batch is sent when it has this many records, or this many bytes of the server's rows.
pub const BATCH_RECORDS_MAX: usize = 512;
pub const BATCH_BYTES_MAX: usize = 512 << 10;
/// The status shows no more warnings from [`Warnings::add`].
const WARNINGS_MAX: usize = 20;
/// The offset's field for a connector that has sent snapshots after DDL from its start. The consumers of an older one
/// may not expect them.
const SNAPSHOTS_FIELD: &str = "headwater_snapshots_after_ddl";

/// Logs each warning once, and shows it in the status as `table_warnings`.
pub struct Warnings<'a> {
    context: &'a dyn SourceContext,
    shown: Mutex<Shown>,
}

#[derive(Default)]
struct Shown {
    current: Vec<String>,
    gaps: Gaps,
    /// The tables with outdated values that a snapshot is about to send. They need no warning.
    pending: BTreeSet<String>,
    added: BTreeSet<String>,
    /// The offset has [`SNAPSHOTS_FIELD`].
    has_snapshots_field: bool,
    /// The records with a placeholder since the task's start.
    placeholders: u64,
}

impl<'a> Warnings<'a> {
    pub fn new(context: &'a dyn SourceContext) -> Self {
        Self { context, shown: Mutex::default() }
    }

    /// The warning stays until it is removed, or until the task ends.
    pub fn add(&self, warning: String) {
        let mut shown = self.shown.lock();
        if shown.added.len() < WARNINGS_MAX && !shown.added.contains(&warning) {
            tracing::warn!(connector = self.context.name(), "{warning}");
            shown.added.insert(warning);
            self.show(&shown);
        }
    }

    pub fn remove(&self, warning: &str) {
        let mut shown = self.shown.lock();
        if shown.added.remove(warning) {
            self.show(&shown);
        }
    }

    /// These warnings come first, and stay until the next call.
    pub fn set_current(&self, current: Vec<String>) {
        let mut shown = self.shown.lock();
        for warning in current.iter().filter(|it| !shown.current.contains(it)) {
            tracing::warn!(connector = self.context.name(), "{warning}");
        }
        shown.current = current;
        self.show(&shown);
    }

    /// Shows the gaps of the stored offset.
    pub fn load_gaps(&self, offset: Option<&Json>) -> Result<(), Error> {
        let mut shown = self.shown.lock();
        shown.gaps = Gaps::load(offset)?;
        self.show(&shown);
        Ok(())
    }

    /// The source passes each offset through this method.
    pub fn store_gaps(&self, offset: &mut Json) {
        let shown = self.shown.lock();
        shown.gaps.store(offset);
        if let Some(fields) = offset.as_object_mut().filter(|_| shown.has_snapshots_field) {
            fields.insert(SNAPSHOTS_FIELD.to_owned(), true.into());
        }
    }

    /// A source that sends snapshots after DDL calls it at its start, after [`load_gaps`](Self::load_gaps).
    pub fn load_snapshots<R>(&self, offset: Option<&Json>, snapshots: &Incremental<R>) {
        self.shown.lock().has_snapshots_field =
            offset.is_none_or(|it| it.get(SNAPSHOTS_FIELD).is_some());
        self.follow(snapshots);
    }

    /// Logs and counts a change that no record shows. The warning stays until the topic is repaired.
    pub fn note_gap(&self, table: &str, cause: Cause) {
        let (mut shown, progress) = (self.shown.lock(), self.context.progress());
        let is_new = shown.gaps.insert(table, cause, now_ms());
        match cause {
            Cause::Cascade | Cause::Rewrite => {}
            Cause::Placeholder => {
                shown.placeholders += 1;
                progress.set("updates_with_placeholder", shown.placeholders);
            }
            _ => progress.count_dropped(1, format_args!("no record shows a change of {table}")),
        }
        if is_new || cause != Cause::Placeholder {
            tracing::warn!(connector = self.context.name(), "{}", cause.warning(table));
        }
        if is_new {
            self.show(&shown);
        }
    }

    /// DDL has changed the values of a table with about so many rows. A snapshot sends it again if the settings allow
    /// that, and the warning then comes only if the snapshot fails.
    pub fn repair_values<R>(
        &self,
        common: &Common,
        (table, rows): (&str, u64),
        snapshots: &mut Incremental<R>,
    ) {
        let is_on =
            common.snapshots_after_ddl.unwrap_or_else(|| self.shown.lock().has_snapshots_field);
        if !(is_on
            && rows <= common.ddl_rows_max
            && common.is_in_snapshot(table)
            && snapshots.add(table))
        {
            return self.note_gap(table, Cause::Values);
        }
        let connector = self.context.name();
        tracing::info!(
            connector,
            table,
            "DDL has changed values, so a snapshot sends the table again"
        );
        self.shown.lock().gaps.insert(table, Cause::Values, now_ms());
        self.follow(snapshots);
    }

    /// The table's topic is empty, and gets keys with another hash. A snapshot fills it, unless the settings forbid one.
    pub fn refill<R>(&self, common: &Common, table: &str, snapshots: &mut Incremental<R>) {
        if common.is_in_snapshot(table) {
            let mut shown = self.shown.lock();
            shown.gaps.recreate(table, now_ms());
            self.show(&shown);
            if common.snapshots_after_ddl != Some(false) {
                snapshots.add(table);
            }
        }
    }

    pub fn has_gap(&self, table: &str, cause: Cause) -> bool {
        self.shown.lock().gaps.tables(cause).any(|it| it == table)
    }

    /// The source calls it after each change of its snapshots.
    pub fn follow<R>(&self, snapshots: &Incremental<R>) {
        let mut shown = self.shown.lock();
        let (pending, left): (BTreeSet<_>, _) =
            shown.gaps.tables(Cause::Values).cloned().partition(|it| snapshots.will_send(it));
        for table in left.intersection(&shown.pending) {
            tracing::warn!(connector = self.context.name(), "{}", Cause::Values.warning(table));
            self.context
                .progress()
                .count_dropped(1, format_args!("no record shows a change of {table}"));
        }
        if pending != shown.pending {
            shown.pending = pending;
            self.show(&shown);
        }
    }

    /// Checks the topics that a signal calls recreated. `captured` has the full names of the captured tables.
    pub async fn note_signal(&self, common: &Common, signal: &Signal, captured: &[String]) {
        for table in captured.iter().filter(|it| signal.has_recreated(it)) {
            let topic = common.topic(&Vec::from_iter(table.splitn(2, '.')));
            let start = format!("topics-recreated does not count for {table}, because the topic");
            let until_ms = self.shown.lock().gaps.outdated_until_ms(table);
            let first_ms = match until_ms {
                Some(_) => self.context.first_timestamp(&topic).await,
                None => Ok(None),
            };
            self.shown.lock().added.retain(|it| !it.starts_with(&start));
            match first_ms {
                Ok(first_ms @ Some(_)) if first_ms <= until_ms => self.add(format!(
                    "{start} {topic} has records that are older than the warning: recreate it, and send the signal again"
                )),
                Ok(_) => self.shown.lock().gaps.recreate(table, now_ms()),
                Err(error) => self.add(format!("{start} {topic} could not be checked: {error}")),
            }
        }
        self.show(&self.shown.lock());
    }

    /// A snapshot of all rows of some tables starts.
    pub fn start_repairs(&self, is_read: impl Fn(&str) -> bool) {
        self.shown.lock().gaps.start_repairs(is_read);
    }

    /// That snapshot has ended.
    pub fn end_repairs(&self, is_read: impl Fn(&str) -> bool) {
        let mut shown = self.shown.lock();
        shown.gaps.retain(|table, has_started| !(has_started && is_read(table)));
        self.show(&shown);
    }

    /// Forgets the gaps of the other tables.
    pub fn retain_gaps(&self, keeps: impl Fn(&str) -> bool) {
        let mut shown = self.shown.lock();
        shown.gaps.retain(|table, _| keeps(table));
        self.show(&shown);
    }

    /// A column has a value that its field cannot hold. The settings decide whether the task fails or warns.
    pub fn bad_value(
        &self,
        common: &Common,
        table: impl Display,
        column: &str,
        examples: &str,
    ) -> Result<(), Error> {
        let fact = format!("the field of {table}.{column} cannot hold a value, such as {examples}");
        if common.fails_on_bad_values {
            return Err(Error::fatal(format!(
                "{fact}: exclude the column, or change its handling mode"
            )));
        }
        if common.warns_of_bad_values {
            self.add(format!("{fact}; the record has null"));
        }
        Ok(())
    }

    fn show(&self, Shown { current, gaps, pending, added, .. }: &Shown) {
        let all =
            current.iter().cloned().chain(gaps.warnings(pending)).chain(added.iter().cloned());
        let all: Vec<_> = all.collect();
        self.context.progress().set("table_warnings", (!all.is_empty()).then_some(all));
    }
}

fn now_ms() -> i64 {
    now_nanos() / 1_000_000
}
