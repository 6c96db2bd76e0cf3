//! Two share groups have unfinished records of the topic `jobs`.
//!
//! | offset | 0 | 1 | 2 | 3 | 4 | 5 |
//! |---|---|---|---|---|---|---|
//! | first delivery | accepted | released | released | accepted | rejected | held |
//! | second delivery | | released | held | | | |
//!
//! The member of `closed` then leaves, which releases its records. The member of `busy` still holds them when the
//! broker is killed.

use super::support::{Node, PATIENCE, PORTS, archives};
use headwater_consumer::Acknowledgement::{Accept, Reject, Release};
use headwater_consumer::{ShareConfig, ShareConsumer, ShareRecord};
use std::path::Path;
use tokio::time::timeout;

#[tokio::main(flavor = "current_thread")]
pub async fn write(out: &Path) {
    let node = Node::empty(&out.join("share"), PORTS[0], &[]);
    node.printed("topic create jobs -p 1");
    node.produce("jobs", "job 0\njob 1\njob 2\njob 3\njob 4\njob 5\n");
    work(&node, "closed").await.close().await.into_result().unwrap();
    let _busy = work(&node, "busy").await;
    drop(node);
}

async fn work(node: &Node, group: &str) -> ShareConsumer {
    let reset = format!("group reset-offsets {group} --share --topic jobs --to-earliest --execute");
    node.printed(&reset);
    let mut member = join(node, group);
    let first = receive(&mut member, &[(0, 1), (1, 1), (2, 1), (3, 1), (4, 1), (5, 1)]).await;
    for (record, outcome) in first.iter().zip([Accept, Release, Release, Accept, Reject]) {
        member.acknowledge(record, outcome);
    }
    commit(&mut member).await;
    let second = receive(&mut member, &[(1, 2), (2, 2)]).await;
    member.acknowledge(&second[0], Release);
    commit(&mut member).await;
    member
}

fn join(node: &Node, group: &str) -> ShareConsumer {
    let config = ShareConfig::new(node.bootstrap(), group).unwrap();
    let mut member = ShareConsumer::new(config.explicit_acknowledgement()).unwrap();
    member.subscribe(["jobs"]);
    member
}

/// Polls for exactly these offsets with these delivery counts.
async fn receive(member: &mut ShareConsumer, expected: &[(i64, u16)]) -> Vec<ShareRecord> {
    let mut records = Vec::new();
    while records.len() < expected.len() {
        records.extend(timeout(PATIENCE, member.poll()).await.unwrap().unwrap());
    }
    records.sort_by_key(|record| record.offset());
    let found: Vec<_> = records.iter().map(|it| (it.offset(), it.delivery_count())).collect();
    assert_eq!(found, expected);
    for record in &records {
        assert_eq!(record.value_as::<String>().unwrap(), format!("job {}", record.offset()));
    }
    records
}

async fn commit(member: &mut ShareConsumer) {
    timeout(PATIENCE, member.commit()).await.unwrap().into_result().unwrap();
}

/// The group gets its unfinished records and a new one, and accepts them all.
async fn finish(group: &str, deliveries: [(i64, u16); 4]) {
    let start_and_lag = |node: &Node| {
        let report = node.json(&format!("group describe {group}"));
        ["committed", "lag"].map(|field| report["groups"][0]["partitions"][0][field].clone())
    };
    for archive in archives() {
        let mut node = Node::upgraded(&archive.path().join("share"), &[]);
        assert_eq!(start_and_lag(&node), [1, 3]);
        node.produce("jobs", "job 6\n");
        let mut member = join(&node, group);
        for record in receive(&mut member, &deliveries).await {
            member.acknowledge(&record, Accept);
        }
        member.close().await.into_result().unwrap();
        node.restart();
        assert_eq!(start_and_lag(&node), [7, 0]);
    }
}

#[tokio::test]
async fn released_records_come_again_with_the_next_delivery_count() {
    finish("closed", [(1, 3), (2, 3), (5, 2), (6, 1)]).await;
}

/// Locks are not stored, so offsets 2 and 5 repeat their delivery counts.
#[tokio::test]
async fn records_that_were_acquired_at_a_kill_come_again() {
    finish("busy", [(1, 3), (2, 2), (5, 1), (6, 1)]).await;
}
