//! Gives different ports to the steps that the gate runs side by side.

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
