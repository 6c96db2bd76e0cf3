//! Logs the raises of `headwater.version`, and the state of a pending one.

use headwater_metadata::decide::RaiseStatus;
use headwater_metadata::image::Image;
use headwater_metadata::version;

/// The level and the status that were logged last.
#[derive(Debug, Default)]
pub(super) struct RaiseLog {
    level: i16,
    status: Option<RaiseStatus>,
}

impl RaiseLog {
    pub(super) fn log_changes(&mut self, image: &Image, status: Option<RaiseStatus>) {
        let (level, newest) = (image.feature_level(version::FEATURE), version::SUPPORTED.max_level);
        let from = std::mem::replace(&mut self.level, level);
        if (version::FIRST..level).contains(&from) {
            tracing::info!(from, level, "headwater.version is raised");
        }
        let before = std::mem::replace(&mut self.status, status);
        match status {
            _ if status == before => {}
            None | Some(RaiseStatus::Done) => {}
            Some(RaiseStatus::Held) => {
                tracing::info!(
                    level,
                    newest,
                    "version.raise.delay.ms holds headwater.version back"
                );
            }
            Some(RaiseStatus::OlderNode(node)) => tracing::info!(
                level, newest, %node,
                "headwater.version stays at its level until this node is upgraded or removed"
            ),
            Some(RaiseStatus::NodeDown(node)) => tracing::info!(
                level, newest, %node,
                "the wait for the raise of headwater.version pauses while this node is down"
            ),
            Some(RaiseStatus::Waiting { .. })
                if matches!(before, Some(RaiseStatus::Waiting { .. })) => {}
            Some(RaiseStatus::Waiting { left }) => tracing::info!(
                level,
                newest,
                left_minutes = left.as_secs().div_ceil(60),
                "headwater.version will be raised, which rules out a downgrade; version.raise.delay.ms=-1 holds it back"
            ),
        }
    }
}
