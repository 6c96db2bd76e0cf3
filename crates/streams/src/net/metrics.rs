//! The figures of an application, under the names of Java's metrics. Rates are left to the system that collects them.

use super::TaskStatus;
use super::application::Application;
use super::header_name::invalid_header_names;
use headwater_client::metrics::{Metric, Metrics};
use headwater_consumer::Meter;

/// A worker's figures after its last turn.
#[derive(Default)]
pub(super) struct Report {
    pub is_running: bool,
    pub tasks: Vec<TaskStatus>,
    pub consumer: Option<Meter>,
    pub polls: u64,
    pub commits: u64,
    pub commit_ms: u64,
    pub commit_ms_max: u64,
    pub rollbacks: u64,
    pub created: u64,
    pub closed: u64,
}

pub(super) fn collect(application: &Application) -> Metrics {
    let mut all = Vec::new();
    let mut add = |group,
                   labels: &[(&'static str, String)],
                   figures: &[(&'static str, &'static str, u64)]| {
        all.extend(figures.iter().map(|&(name, help, value)| Metric {
            group,
            name,
            help,
            labels: labels.to_vec(),
            value: value as f64,
        }));
    };
    let counts = application.control.counts.lock().clone();
    let client = &application.settings.producer.client_id;
    add(
        "stream-metrics",
        &[("client-id", client.clone())],
        &[
            (
                "alive-stream-threads",
                "Threads that process records.",
                application.links.len() as u64,
            ),
            (
                "store-memory-bytes",
                "Memory of all stores on these threads.",
                application.memory().used_bytes() as u64,
            ),
            ("records-in-total", "Records that were read from source topics.", counts.records_in),
            ("records-out-total", "Records that were written to sink topics.", counts.records_out),
            ("late-records-total", "Records that came after the grace period.", counts.late),
            ("skipped-records-total", "Records that an operator could not use.", counts.skipped),
            ("missed-records-total", "Offsets that were deleted unread.", counts.missed),
            ("rewinds-total", "Inputs and stores whose logs had lost records.", counts.rewinds),
            (
                "invalid-utf8-texts-total",
                "Header names that were not UTF-8, in the whole process.",
                invalid_header_names(),
            ),
        ],
    );
    let mut of_consumers = Vec::new();
    for link in &application.links {
        let (report, thread) =
            (link.report.lock(), ("thread-id", format!("{client}-StreamThread-{}", link.number)));
        add(
            "stream-thread-metrics",
            std::slice::from_ref(&thread),
            &[
                ("poll-total", "Batches that the thread has read.", report.polls),
                ("commit-total", "Commits.", report.commits),
                (
                    "commit-latency-avg",
                    "Mean time of a commit, in ms.",
                    report.commit_ms / report.commits.max(1),
                ),
                ("commit-latency-max", "Longest time of a commit, in ms.", report.commit_ms_max),
                ("rollback-total", "Returns to the last commit after an error.", report.rollbacks),
                ("task-created-total", "Tasks that came to the thread.", report.created),
                ("task-closed-total", "Tasks that left the thread.", report.closed),
            ],
        );
        for task in &report.tasks {
            add(
                "stream-task-metrics",
                &[thread.clone(), ("task-id", format!("{}_{}", task.subtopology, task.partition))],
                &[
                    ("process-total", "Processed records.", task.processed),
                    ("records-lag", "Offsets that are still to process.", task.lag),
                    (
                        "stream-time",
                        "The largest processed timestamp, in ms.",
                        task.stream_time.map_or(0, i64::unsigned_abs),
                    ),
                    (
                        "dropped-records-total",
                        "Records that were late, lacked a key or were skipped.",
                        task.dropped,
                    ),
                    (
                        "enforced-processing-total",
                        "Records that were processed while another partition had none.",
                        task.enforced,
                    ),
                    ("restore-total", "Records that were read from changelogs.", task.restored),
                    (
                        "restore-remaining-records-total",
                        "Offsets that are still to read in changelogs.",
                        task.remaining,
                    ),
                ],
            );
        }
        for mut metric in report.consumer.iter().flat_map(Meter::metrics) {
            metric.labels.push(thread.clone());
            of_consumers.push(metric);
        }
    }
    all.into_iter().chain(of_consumers).collect()
}
