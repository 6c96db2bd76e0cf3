//! The same promises on Apache Kafka.

use super::*;
use headwater_client_tests::Kafka;
use headwater_harness::wait::until;

#[tokio::test]
#[ignore = "needs Apache Kafka"]
async fn a_state_topic_works_on_apache_kafka() {
    let kafka = Kafka::start_with(1, &[("log.cleaner.backoff.ms", "100".to_owned())]);
    let bootstrap = kafka.bootstrap();
    following::catching_up_passes_markers_and_waits_for_open_transactions(bootstrap).await;
    writing::a_new_writer_fences_the_old_ones(bootstrap).await;
    writing::dropped_writes_are_settled(bootstrap, "_a", Fencing::transactional_id("a")).await;
    writing::dropped_writes_are_settled(bootstrap, "_b", Fencing::none()).await;
    opening::compaction_loses_no_record(bootstrap, || ()).await;
    following::deletion_fails_the_topic(bootstrap, &open(bootstrap, spec()).await).await;
}

#[tokio::test]
#[ignore = "needs Apache Kafka"]
async fn a_single_broker_that_wants_three_replicas_has_no_transactions() {
    let kafka =
        Kafka::start_with(1, &[("transaction.state.log.replication.factor", "3".to_owned())]);
    let topic = open(kafka.bootstrap(), spec().timeout(Duration::from_secs(10))).await;
    until(async || has_no_transaction_topic(&topic).await).await;
}
