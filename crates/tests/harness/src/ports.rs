//! Finds ports for programs that cannot take port 0, and gives different ones to the steps that the gate runs side by side.

use std::net::TcpListener;

/// Tells a step which worker of its lane runs it.
pub const WORKER_VARIABLE: &str = "XTASK_WORKER";

/// The number of ports of one lane.
pub const LANE_PORTS: u16 = 300;

const FIRST_PORT: u16 = 19_800;

/// The first port that this process should try.
pub fn default_port() -> u16 {
    let worker: u16 =
        std::env::var(WORKER_VARIABLE).ok().and_then(|text| text.parse().ok()).unwrap_or(0);
    FIRST_PORT.saturating_add(worker.saturating_mul(LANE_PORTS))
}

/// The first candidate from which the ports at all `offsets` are free on loopback. Nothing reserves them, so the
/// candidates should be below the range that the system gives to programs that connect.
pub fn first_free(candidates: impl IntoIterator<Item = u16>, offsets: &[u16]) -> Option<u16> {
    let is_free = |port: u16| TcpListener::bind(("127.0.0.1", port)).is_ok();
    let has_room =
        |first: &u16| offsets.iter().all(|&it| first.checked_add(it).is_some_and(is_free));
    candidates.into_iter().find(has_room)
}
