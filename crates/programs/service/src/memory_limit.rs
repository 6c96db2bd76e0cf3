//! Sets the process's memory limit, and follows a container that is resized in place.

use headwater_settings::{Memory, Servers};
use std::time::Duration;

/// The pause between two readings of the cgroup.
const PAUSE: Duration = Duration::from_secs(10);

/// Sets the limit from `setting`, or else from the cgroup, which a thread then reads again and again.
pub fn set(setting: Option<i64>, servers: Servers) {
    Memory::limit_process(setting, servers);
    if setting.is_none()
        && let Err(error) = std::thread::Builder::new().name("cgroup".to_owned()).spawn(follow)
    {
        tracing::warn!(%error, "a change of the cgroup's memory limit will need a restart");
    }
}

fn follow() {
    loop {
        std::thread::park_timeout(PAUSE);
        if let Some(memory) = Memory::follow_cgroup() {
            tracing::info!(bytes = memory.limit(), "the memory limit has changed");
        }
    }
}
