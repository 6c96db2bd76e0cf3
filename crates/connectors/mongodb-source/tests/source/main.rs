//! Both connectors against a real server, with a small stand-in for the worker.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::panic)]

mod coverage;
mod format;
mod harness;
mod histories;
mod logins;
mod restarts;
mod shards;
mod signals;

use harness::Database;

/// The cases use databases of their own, and share one server, because its start costs more than all of them.
#[tokio::test]
#[ignore = "needs MongoDB"]
async fn tasks_lose_and_repeat_nothing() {
    let database = Database::start(&[]).await;
    restarts::a_task_that_is_cut_goes_on_after_its_offset(&database).await;
    restarts::a_snapshot_that_is_cut_keeps_its_token(&database).await;
    restarts::no_record_comes_before_kafka_has_the_first_token(&database).await;
    restarts::a_stream_outlives_a_drop_and_a_rename(&database).await;
    restarts::a_task_starts_at_a_given_time_and_beats(&database).await;
    restarts::a_large_event_is_joined(&database).await;
    restarts::a_lost_token_stops_the_task(&database).await;
    restarts::the_offsets_of_the_originals_are_taken_over(&database).await;
    signals::a_snapshot_runs_beside_changes_and_across_restarts(&database).await;
    signals::a_bad_signal_gives_a_warning(&database).await;
    signals::a_signal_comes_from_a_topic_once(&database).await;
    coverage::the_status_says_if_nothing_is_captured(&database).await;
    coverage::only_whole_documents_suit_compaction(&database).await;
    coverage::a_scan_gives_the_records_of_a_snapshot(&database).await;
    restarts::a_killed_server_is_a_transient_error(&database).await;
}
