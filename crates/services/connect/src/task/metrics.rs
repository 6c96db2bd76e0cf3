//! The metrics of a worker's tasks, in the text format of Prometheus.
//!
//! A name that begins with `kafka_` is that of Java's worker under the JMX exporter's example rules for Connect.

use super::status::Status;
use headwater_client::internal::Page;
use headwater_formats::{invalid_utf8_texts, replaced_surrogates};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

type Figure = fn(&Status) -> Option<u64>;

fn count(counter: &AtomicU64) -> Option<u64> {
    Some(counter.load(Ordering::Relaxed))
}

fn of_source(status: &Status, counter: &AtomicU64) -> Option<u64> {
    count(counter).filter(|_| status.is_source.get() == Some(&true))
}

fn of_sink(status: &Status, counter: &AtomicU64) -> Option<u64> {
    count(counter).filter(|_| status.is_source.get() == Some(&false))
}

/// Each has the labels `connector` and `task`.
const OF_TASK: &[(&str, Figure)] = &[
    ("kafka_connect_source_task_source_record_poll_total", |it| of_source(it, &it.read)),
    ("kafka_connect_source_task_source_record_write_total", |it| of_source(it, &it.records)),
    ("kafka_connect_sink_task_sink_record_read_total", |it| of_sink(it, &it.read)),
    ("kafka_connect_sink_task_sink_record_send_total", |it| of_sink(it, &it.records)),
    ("kafka_connect_sink_task_partition_count", |it| {
        Some(it.reading.lock().as_ref()?.consumer.assignment().len() as u64)
    }),
    ("kafka_connect_task_error_total_record_errors", |it| count(&it.failed)),
    ("kafka_connect_task_error_total_record_failures", |it| {
        Some(count(&it.failed)? + count(&it.retries)?)
    }),
    ("kafka_connect_task_error_total_records_skipped", |it| count(&it.skipped)),
    ("kafka_connect_task_error_total_retries", |it| count(&it.retries)),
    ("kafka_connect_task_error_deadletterqueue_produce_requests", |it| count(&it.dead_letters)),
    ("kafka_connect_task_error_deadletterqueue_produce_failures", |it| {
        count(&it.rejected_dead_letters)
    }),
    ("kafka_connect_task_error_last_error_timestamp", |it| {
        Some(it.last_error.lock().as_ref().map_or(0, |(_, time_ms)| *time_ms))
    }),
    ("headwater_connect_task_records_total", |it| count(&it.records)),
    ("headwater_connect_task_skipped_records_total", |it| count(&it.skipped)),
    ("headwater_connect_task_dropped_records_total", |it| it.fact("dropped").or(Some(0))),
    ("headwater_connect_task_expired_records_total", |it| of_sink(it, &it.expired)),
    ("headwater_connect_task_rewinds_total", |it| of_sink(it, &it.rewinds)),
    ("headwater_connect_task_restarts_total", |it| count(&it.restarts)),
    ("headwater_connect_task_restarting", |it| {
        Some(it.is_restarting.load(Ordering::Relaxed).into())
    }),
    ("headwater_connect_task_lag_records", Status::lag),
    ("headwater_connect_task_lag_ms", |it| it.fact("lag_ms")),
];

/// Each has the label `table` too, and is a number in the table's entry of the fact `tables`.
const OF_TABLE: [(&str, &str); 11] = [
    ("headwater_connect_table_rows_total", "rows"),
    ("headwater_connect_table_commits_total", "commits"),
    ("headwater_connect_table_failed_commits_total", "failed_commits"),
    ("headwater_connect_table_gaps_total", "gaps"),
    ("headwater_connect_table_last_commit_timestamp_ms", "last_commit_ms"),
    ("headwater_connect_table_merges_total", "merges"),
    ("headwater_connect_table_merged_files_total", "merged_files"),
    ("headwater_connect_table_merged_bytes_total", "merged_bytes"),
    ("headwater_connect_table_removed_files_total", "removed_files"),
    ("headwater_connect_table_expired_rows_total", "expired_rows"),
    ("headwater_connect_table_maintenance_failures_total", "maintenance_failures"),
];

pub(super) fn add(tasks: &[Arc<Status>], buffered_bytes: usize, page: &mut Page) {
    page.add("kafka_connect_worker_task_count", &[], tasks.len());
    page.add("headwater_connect_source_buffered_bytes", &[], buffered_bytes);
    page.add("headwater_connect_invalid_utf8_texts_total", &[], invalid_utf8_texts());
    page.add("headwater_connect_replaced_surrogates_total", &[], replaced_surrogates());
    for tasks in tasks.chunk_by(|a, b| a.connector == b.connector) {
        let Some(first) = tasks.first() else { continue };
        for state in ["total", "running", "paused", "failed", "unassigned"] {
            let counted = tasks.iter().filter(|it| ["total", state_of(it)].contains(&state));
            let name = format!("kafka_connect_worker_connector_{state}_task_count");
            page.add(&name, &[("connector", first.connector.as_str())], counted.count());
        }
    }
    for status in tasks {
        let task = status.task.to_string();
        let [connector, task] = [("connector", status.connector.as_str()), ("task", task.as_str())];
        page.add(
            "kafka_connect_connector_status",
            &[connector, task, ("status", state_of(status))],
            1,
        );
        for (name, figure) in OF_TASK {
            if let Some(value) = figure(status) {
                page.add(name, &[connector, task], value);
            }
        }
        let tables = status.progress.all().remove("tables").unwrap_or_default();
        for (table, counts) in tables.as_object().into_iter().flatten() {
            for (name, fact) in OF_TABLE {
                if let Some(value) = counts.get(fact).and_then(|it| it.as_u64()) {
                    page.add(name, &[connector, task, ("table", table.as_str())], value);
                }
            }
        }
        let reading = status.reading.lock();
        let Some(reading) = reading.as_ref() else { continue };
        for (at, lag) in reading.lags() {
            let partition = at.partition.to_string();
            let labels: [(&str, &str); 3] =
                [("clientId", &reading.client_id), ("topic", &at.topic), ("partition", &partition)];
            page.add("kafka_consumer_fetch_manager_records_lag", &labels, lag);
        }
    }
}

fn state_of(status: &Status) -> &'static str {
    status.state.lock().unwrap_or("unassigned")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::convert::{Converter, Part};
    use bytes::Bytes;
    use headwater_connector::Properties;
    use headwater_formats::Value;

    #[tokio::test]
    async fn half_of_a_surrogate_pair_is_counted() {
        let plain = Properties::from([("schemas.enable".to_owned(), "false".to_owned())]);
        let mut json = Converter::new("Json", &plain, Part::Value).unwrap();
        let (before, bytes) = (replaced_surrogates(), Bytes::from_static(br#""cut \ud83d""#));
        let data = json.decode("t", Some(&bytes)).await.unwrap();
        assert_eq!(data.value, Value::from("cut \u{fffd}"));
        assert!(metric("headwater_connect_replaced_surrogates_total ") > before);
    }

    #[tokio::test]
    async fn invalid_utf8_is_counted() {
        let mut text = Converter::new("String", &Properties::new(), Part::Value).unwrap();
        let (before, bytes) = (invalid_utf8_texts(), Bytes::from_static(b"cut \xc3"));
        let data = text.decode("t", Some(&bytes)).await.unwrap();
        assert_eq!(data.value, Value::from("cut \u{fffd}"));
        assert!(metric("headwater_connect_invalid_utf8_texts_total ") > before);
    }

    /// Other tests share these counts.
    fn metric(name: &str) -> u64 {
        let mut page = Page::default();
        add(&[], 0, &mut page);
        page.to_string().lines().find_map(|line| line.strip_prefix(name)).unwrap().parse().unwrap()
    }
}
