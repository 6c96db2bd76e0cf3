//! Measures the resource usage of a running broker.

use super::Machine;
use crate::invariants::ResourceUsage;
use headwater_node::IN_FLIGHT_MAX;

/// How far a journal file may exceed its configured size, in bytes. The first commit after the file's preamble is
/// always written whole, even if it does not fit.
const JOURNAL_EXCESS_BYTES: u64 = 1 << 20;
/// The maximum factor by which the active journal file may outgrow its configured size. It grows while the other
/// journal file cannot be reused, because many syncs are outstanding.
const JOURNAL_GROWTH_MAX: u64 = 8;
/// The active journal file may outgrow its configured size only if more than this many fsyncs are needed before the
/// other journal file can be reused.
const JOURNAL_SYNCS_FEW: u64 = 128;

/// The number of open files allowed per replica. The journal keeps files open until it has synced them.
const FILES_PER_REPLICA: u64 = 32;

/// The open files that a broker may have in addition to those of its replicas.
const FILES_OF_BROKER: u64 = 64;

/// The limits on a broker's scheduled tasks: an allowance per replica, plus a fixed one. Exceeding them means that
/// timers pile up.
const TASKS_PER_REPLICA: u64 = 20;
const TASKS_OF_BROKER: u64 = 1_000;

/// A machine's peak numbers of open files and replicas, which bound the journal's size. They are kept across restarts,
/// because a journal file that has grown keeps its length.
#[derive(Debug, Default)]
pub(super) struct Peaks {
    open_files: u64,
    replicas: u64,
}

impl Peaks {
    pub fn record_open_files(&mut self, count: usize) {
        self.open_files = self.open_files.max(count as u64);
    }

    /// The largest factor by which a file of the journal may have grown.
    ///
    /// The journal needs one sync per open file, up to two per replica (two directories during a move), and one for the
    /// log directory. Sampling may underestimate the peaks, but there is a margin: a journal file of up to 1,000 KiB
    /// outgrows [`JOURNAL_EXCESS_BYTES`] only at more than twice [`JOURNAL_SYNCS_FEW`] syncs.
    fn journal_growth(&self) -> u64 {
        let syncs = self.open_files + 2 * self.replicas + 1;
        if syncs > JOURNAL_SYNCS_FEW { JOURNAL_GROWTH_MAX } else { 1 }
    }
}

impl Machine {
    /// The broker's resource usage and limits. Empty while no broker runs.
    pub(crate) fn resource_usage(&mut self) -> Vec<ResourceUsage> {
        let Some(process) = &mut self.process else { return Vec::new() };
        let in_flight = process.in_flight_by_connection().into_iter().max().unwrap_or(0);
        let node = process.node();
        let view = node.view();
        let replicas = view.partitions.size() as u64;
        self.peaks.replicas = self.peaks.replicas.max(replicas);
        let files = self.disk.files();
        let journals = files.iter().filter(|(path, _)| {
            path.file_name()
                .is_some_and(|name| name.to_string_lossy().starts_with(".headwater-journal"))
        });
        let account = |name, held, bound| ResourceUsage { name, held, bound };
        vec![
            account("requests of one connection", in_flight as u64, IN_FLIGHT_MAX as u64),
            account(
                "fetch sessions",
                node.fetch_sessions().0 as u64,
                view.settings.fetch_session_slots as u64,
            ),
            account(
                "bytes in a file of the journal",
                journals.map(|(_, length)| *length).max().unwrap_or(0),
                self.config.journal_bytes * self.peaks.journal_growth() + JOURNAL_EXCESS_BYTES,
            ),
            account(
                "open files",
                self.disk.open_files_count() as u64,
                FILES_OF_BROKER + replicas * FILES_PER_REPLICA,
            ),
            account(
                "timers and tasks",
                self.tasks.len() as u64,
                TASKS_OF_BROKER + replicas * TASKS_PER_REPLICA,
            ),
        ]
    }
}
