//! Both sinks against a real server. The collection is the oracle.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::panic)]

mod configs;
mod documents;
mod events;
mod failures;
mod harness;

use headwater_mongodb::testing::Database;

/// The cases use databases of their own, and share one server, because its start costs more than all of them.
#[tokio::test]
#[ignore = "needs MongoDB"]
async fn collections_equal_their_records() {
    let database = Database::start(&["--setParameter", "enableTestCommands=1"]).await;
    documents::values_keep_their_types(&database).await;
    documents::each_strategy_writes_the_documents_of_the_original(&database).await;
    documents::fields_and_overrides_choose_the_collection(&database).await;
    documents::a_replay_doubles_nothing(&database).await;
    documents::the_same_offset_of_another_log_overwrites_nothing(&database).await;
    events::a_change_stream_gives_an_equal_collection(&database).await;
    events::the_events_of_debezium_are_applied(&database).await;
    failures::a_rejected_record_takes_no_other_along(&database).await;
    failures::the_connector_has_its_own_tolerance(&database).await;
    failures::only_a_majority_confirms_a_write(&database).await;
    failures::validate_names_each_missing_permission(&database).await;
}
