//! Applies the error rule to records that their topic would reject.
//!
//! A task checks a row before it changes the store, so a store never has a row that its changelog lacks.

use super::{Cx, Route, Update};
use crate::data::RawRecord;
use crate::error::{Failure, Flow, TaskError};
use crate::store::{StoreKind, buffer};

impl Cx<'_> {
    pub(super) fn check(&self, topic: usize, record: RawRecord<'_>) -> Flow {
        self.host.check(topic, record).map_err(|reason| {
            let topic = &self.plan.topics[topic].name;
            TaskError::new(
                Failure::Rejected,
                format_args!("a record cannot be written to {topic}: {reason}"),
            )
        })
    }

    /// Fails if the store's changelog would reject the row.
    pub fn check_update(&mut self, store: usize, update: Update<'_>) -> Flow {
        self.with_changelog(store, update, |cx, topic, record| cx.check(topic, record))
            .unwrap_or(Ok(()))
    }

    /// An operator calls this before it advances its time, because a skipped record must close no window.
    pub fn check_time(&mut self, store: usize) -> Flow {
        self.check_update(store, Update { key: &[], new: None, old: None, timestamp: self.time })
    }

    /// Gives `work` the changelog's topic and its record for an update.
    pub(super) fn with_changelog<R>(
        &mut self,
        store: usize,
        Update { key, new, timestamp, .. }: Update<'_>,
        work: impl FnOnce(&mut Self, usize, RawRecord<'_>) -> R,
    ) -> Option<R> {
        let spec = &self.plan.stores[store];
        let topic = spec.changelog?;
        let timestamp = match spec.kind {
            StoreKind::Versioned { .. } => timestamp,
            StoreKind::KeyValue | StoreKind::Window { .. } if new.is_some() => timestamp,
            _ => self.time,
        };
        let header = (spec.kind == StoreKind::Buffer && new.is_some()).then(buffer::version_header);
        let headers =
            if spec.logs_headers { self.origin.record.headers } else { header.as_slice() };
        Some(work(self, topic, RawRecord { key: Some(key), value: new, timestamp, headers }))
    }

    /// Writes a record that no rule may skip. If the topic rejects its timestamp, it gets the wall clock's.
    pub(super) fn send_or_fail(
        &mut self,
        topic: usize,
        route: Route<'_>,
        mut record: RawRecord<'_>,
    ) {
        let checked = self.check(topic, record).or_else(|_| {
            record.timestamp = self.state.wall_time;
            self.check(topic, record)
        });
        match checked {
            Ok(()) => self.send_record(topic, route, record),
            Err(error) => self.fail_if_rejected(&error),
        }
    }

    /// Stops the task whatever the rule says. The rule for rejected records still gets the error, to report it.
    pub fn fail_if_rejected(&mut self, error: &TaskError) {
        if error.kind() == Failure::Rejected && self.state.failed.is_none() {
            let mut error = error.clone();
            error.0.place = self.place();
            self.plan.on_rejected.iter().for_each(|rule| _ = rule(&error));
            self.state.failed = Some(error);
        }
    }

    /// A letter that is too large loses its value. Its headers still name the input.
    pub(super) fn send_dead_letter(&mut self, topic: usize, letter: RawRecord<'_>) {
        let fits =
            self.check(topic, RawRecord { timestamp: self.state.wall_time, ..letter }).is_ok();
        let route = letter.key.map_or(Route::Any, Route::Key);
        let letter = RawRecord { value: letter.value.filter(|_| fits), ..letter };
        self.send_or_fail(topic, route, letter);
    }

    /// Returns whether the rule skips a rejected record. If not, the error tells how to change that.
    pub(super) fn skips_rejected(&self, error: &mut TaskError) -> bool {
        let way_out = match &self.plan.on_rejected {
            Some(rule) => rule(error).err(),
            None => (!self.plan.skips_errors).then_some("skip such records with OnError::Skip"),
        };
        error.0.reason.extend(way_out.into_iter().flat_map(|text| [", or ", text]));
        way_out.is_none()
    }
}
