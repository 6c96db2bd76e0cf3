//! Final results equal a batch computation, whatever the backlog, the kills, the threads and the servers.
//!
//! `REPLAY_SEEDS=0..200` chooses the seeds. Any twenty in a row cover all kinds of queries, with and without a
//! repartition of keyed sources.

mod batch;
mod case;
mod chains;
mod simulated;
mod topics;
mod topology;

use self::case::{Case, Kind, Random};
use self::topics::Topics;
use crate::support::Cluster;
use headwater_client::environment;
use headwater_harness::wait::until_equal;
use headwater_streams::StreamsConfig;
use headwater_types::SplitMix64;
use std::collections::BTreeMap;

#[test]
fn drawn_queries_equal_the_batch_computation() {
    let seeds = std::env::var("REPLAY_SEEDS").unwrap_or("0..20".into());
    let (first, end) = seeds.split_once("..").unwrap_or(("0", &seeds));
    let seeds = first.parse::<u64>().unwrap()..end.parse().unwrap();
    let failures = seeds.filter_map(|seed| simulated::failure(seed, &[]));
    assert_eq!(failures.inspect(|report| eprintln!("{report}")).count(), 0);
}

/// These seeds join a repartitioned input with a paused one, whose lag is stale.
#[test]
fn a_join_waits_for_a_partition_that_was_paused() {
    assert_eq!([97, 174].map(|seed| simulated::failure(seed, &[])), [None, None]);
}

#[test]
fn without_watermarks_the_results_differ() {
    let failure = |seed| simulated::failure(seed, &[("watermarks.enable", "false")]);
    let report = (0..10).find_map(failure).unwrap();
    assert!(report.contains("results differ"), "{report}");
}

#[tokio::test]
async fn two_real_servers_read_a_backlog_and_one_takes_over() {
    let random = &mut Random(SplitMix64::new(1));
    let (cluster, case) = (Cluster::start(), Case::draw(Kind::TwoRepartitions, random));
    let client = StreamsConfig::from_properties(cluster.properties.clone()).client().unwrap();
    let (topics, rows) = (Topics::new(case, client, 0), case.rows(start_ms(), random));
    let (backlog, live) = rows.split_at(100);
    let ((first, a), _second) = tokio::join!(cluster.server("a", &[]), cluster.server("b", &[]));
    let [left, right, query] = case.statements();
    a.run(&(left + &right)).await;
    topics.write(backlog).await;
    a.run(&format!("SET 'auto.offset.reset'='earliest'; {query}")).await;
    until_equal(BTreeMap::new(), async || topics.differences(backlog).await).await;
    first.shutdown().await;
    for row in live {
        topics.write(&[*row]).await;
    }
    until_equal(BTreeMap::new(), async || topics.differences(&rows).await).await;
}

/// The start of the last full hour. The broker deletes much older records, and rejects much newer ones.
fn start_ms() -> i64 {
    (environment::wall_time().as_secs() as i64 / 3_600 - 1) * 3_600_000
}
