//! The standard Prometheus process metrics, read from the operating system.

use rustix::process::{Resource, getrlimit};
use rustix::time::{ClockId, clock_gettime};
use std::fs;

/// One metric: its name in Prometheus' own client libraries, and its value.
pub(crate) type Metric = (&'static str, f64);

/// The process metrics that this platform provides. Linux provides all of them.
pub(crate) fn collect() -> Vec<Metric> {
    let cpu = clock_gettime(ClockId::ProcessCPUTime);
    let mut metrics =
        vec![("process_cpu_seconds_total", cpu.tv_sec as f64 + cpu.tv_nsec as f64 / 1e9)];
    if let Some([virtual_bytes, resident_bytes]) = memory_bytes() {
        metrics.push(("process_virtual_memory_bytes", virtual_bytes));
        metrics.push(("process_resident_memory_bytes", resident_bytes));
    }
    if let Ok(open) = fs::read_dir("/dev/fd") {
        // Do not count the descriptor that reads this directory.
        metrics.push(("process_open_fds", open.count().saturating_sub(1) as f64));
    }
    if let Some(limit) = getrlimit(Resource::Nofile).current {
        metrics.push(("process_max_fds", limit as f64));
    }
    metrics
}

/// This process's virtual and resident memory sizes, in that order.
fn memory_bytes() -> Option<[f64; 2]> {
    let pages = fs::read_to_string("/proc/self/statm").ok()?;
    let mut pages = pages.split_whitespace().map(str::parse::<f64>);
    let page_bytes = rustix::param::page_size() as f64;
    Some([pages.next()?.ok()? * page_bytes, pages.next()?.ok()? * page_bytes])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[cfg(target_os = "linux")]
    #[test]
    fn linux_provides_every_process_metric() {
        let metrics = collect();
        assert_eq!(metrics.len(), 5, "{metrics:?}");
        assert!(metrics.iter().all(|(_, value)| *value > 0.0), "{metrics:?}");
    }
}
