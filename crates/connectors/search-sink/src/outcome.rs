//! The fate of the records that are not written: the task rejects them, or counts and logs them.

use crate::action::Refusal;
use crate::config::{Config, Conflicts};
use headwater_connector::{Error, SinkContext, Written};

pub(crate) struct Outcomes {
    context: SinkContext,
    drops_invalid: bool,
    drops_malformed: bool,
    logs_malformed: bool,
    on_conflict: Conflicts,
    /// The outcome of the current call.
    written: Written,
    dropped: u64,
    conflicts: u64,
    replays: u64,
    extended_ids: u64,
}

impl Outcomes {
    pub fn new(config: &Config, context: &SinkContext) -> Self {
        Self {
            context: context.clone(),
            drops_invalid: config.drops_invalid,
            drops_malformed: config.drops_malformed,
            logs_malformed: config.logs_malformed,
            on_conflict: config.conflicts,
            written: Written::default(),
            dropped: 0,
            conflicts: 0,
            replays: 0,
            extended_ids: 0,
        }
    }

    /// Ends a call.
    pub fn take(&mut self) -> Written {
        self.written.rejected.sort_by_key(|it| it.index);
        std::mem::take(&mut self.written)
    }

    /// Rejects the record. The settings may say to drop it where a rejection would fail the task.
    pub fn refuse(&mut self, place: usize, refusal: Refusal) {
        let is_strict = !self.context.tolerates_errors;
        let (reason, drops, logs) = match refusal {
            Refusal::Invalid(reason) => (reason, is_strict && self.drops_invalid, true),
            Refusal::Malformed(reason) => {
                (reason, is_strict && self.drops_malformed, self.logs_malformed)
            }
            Refusal::Conflict(reason) => {
                self.count_conflict();
                let drops = match self.on_conflict {
                    Conflicts::Ignore | Conflicts::Warn => true,
                    Conflicts::Report => is_strict,
                    Conflicts::Fail => false,
                };
                let logs = self.on_conflict != Conflicts::Ignore;
                if drops && logs {
                    self.warn(&reason);
                }
                (reason, drops, logs)
            }
        };
        if drops { self.drop_record(&reason, logs) } else { self.written.reject(place, reason) }
    }

    /// The server has the record, or a later one of its document.
    pub fn replay(&mut self) {
        self.replays += 1;
        self.context.progress.set("replayed_records", self.replays);
    }

    /// Another document has the id of the record's position, so the record gets a longer one.
    pub fn extend_id(&mut self, index: &str) {
        self.extended_ids += 1;
        self.context.progress.set("extended_ids", self.extended_ids);
        if self.extended_ids == 1 {
            let connector = &self.context.name;
            tracing::warn!(%connector, %index, "another document has the id of a record's offset, so the id gets the timestamp too");
        }
    }

    /// Turns a replay into a conflict. A record of an earlier call has no place, so it cannot become a dead letter.
    pub fn revoke_replay(&mut self, place: Option<usize>, reason: String) -> Result<(), Error> {
        self.replays = self.replays.saturating_sub(1);
        self.context.progress.set("replayed_records", self.replays);
        if let Some(place) = place {
            self.refuse(place, Refusal::Conflict(reason));
            return Ok(());
        }
        self.count_conflict();
        match self.on_conflict {
            Conflicts::Fail if !self.context.tolerates_errors => return Err(Error::fatal(reason)),
            Conflicts::Ignore => {}
            _ => self.warn(&reason),
        }
        self.drop_record(&reason, self.on_conflict != Conflicts::Ignore);
        Ok(())
    }

    /// The version in the record's header is not the highest. The user has asked for this order, so it is no error.
    pub fn outdated(&mut self, index: &str) {
        self.count_conflict();
        self.context.progress.count_dropped(1, "the server has the same version or a higher one");
        if self.on_conflict == Conflicts::Warn {
            let connector = &self.context.name;
            tracing::warn!(%connector, %index, "the server keeps its version of a document");
        }
    }

    fn count_conflict(&mut self) {
        self.conflicts += 1;
        self.context.progress.set("version_conflicts", self.conflicts);
    }

    fn warn(&self, reason: &str) {
        self.context.progress.set("warning", format!("a record was dropped: {reason}"));
    }

    /// The worker exports the count and logs it from time to time.
    fn drop_record(&mut self, reason: &str, logs: bool) {
        self.dropped += 1;
        self.context.progress.set("dropped_records", self.dropped);
        // The server's reason may quote the record.
        self.context.progress.count_dropped(1, "a document is invalid or has a version conflict");
        if logs {
            tracing::warn!(connector = %self.context.name, ?reason, "the sink drops a record");
        }
    }
}
