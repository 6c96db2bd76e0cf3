//! Measures the free space of the log directories, and reports the full ones to the operator and the controller.

use crate::node::{Node, View};
use crate::outbox::Outbox;
use headwater_log::SpaceUse;
use headwater_metadata::command::{
    Command, ConfigChange, ConfigOp, IncrementalAlterConfigs, ResourceChanges,
};
use headwater_metadata::image::{ConfigResource, Image};
use headwater_types::Now;

/// The minimum time between two reports to the controller, in ms. A report is repeated until the metadata has it.
const REPORT_EVERY_MS: u64 = 5_000;

#[derive(Default)]
pub(crate) struct FullLogDirs {
    /// The ids of the log directories that were full at the last tick, if any were.
    list: Option<String>,
    reported_ms: Option<u64>,
}

impl Node {
    /// Measures the free space. Returns whether the set of full log directories has changed since the last call.
    pub(crate) fn check_space(&self, view: &View, now: Now, out: &mut Outbox) -> bool {
        self.storage.log_dirs.measure(&view.settings);
        let mut full = Vec::new();
        for log_dir in self.log_dirs().iter().filter(|log_dir| log_dir.is_full()) {
            if let Err(error) = log_dir.admit(SpaceUse::Records, 0) {
                self.events().record_full(&error, log_dir.path(), now);
                full.push(log_dir.id().to_string());
            }
        }
        let list = (!full.is_empty()).then(|| full.join(","));
        let state = &mut *self.storage.full_log_dirs.lock();
        // With one broker, the controller has no choice to make.
        let report = list.as_deref().filter(|_| view.image.broker_count() > 1);
        let is_due = |at_ms| now.monotonic_ms.saturating_sub(at_ms) >= REPORT_EVERY_MS;
        if report != view.image.full_log_dirs(self.me())
            && self.is_registered(&view.image)
            && state.reported_ms.is_none_or(is_due)
        {
            state.reported_ms = Some(now.monotonic_ms);
            out.submit(self.report_of(report), None);
        }
        std::mem::replace(&mut state.list, list) != state.list
    }

    fn report_of(&self, list: Option<&str>) -> Command {
        let change = ConfigChange {
            name: Image::FULL_LOG_DIRS.to_owned(),
            op: if list.is_some() { ConfigOp::Set } else { ConfigOp::Delete },
            value: list.map(str::to_owned),
        };
        let resource = ConfigResource::broker(self.me());
        let resources = vec![ResourceChanges { resource, changes: vec![change] }];
        Command::IncrementalAlterConfigs(IncrementalAlterConfigs {
            resources,
            validate_only: false,
        })
    }
}
