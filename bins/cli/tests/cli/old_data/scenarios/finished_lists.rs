//! The worker loop of the group `billing` has finished the six records of the topic `bills`, except offsets 1 and 4.
//! So it has committed offset 1, with a list of the offsets 2, 3 and 5.

use super::support::{Node, PATIENCE, PORTS, archives_since};
use headwater_consumer::{Consumer, ConsumerConfig, JobError, OffsetReset, Record, WorkOptions};
use std::path::Path;
use tokio::sync::mpsc::unbounded_channel;
use tokio::time::timeout;

pub fn write(out: &Path) {
    let node = Node::empty(&out.join("finished-lists"), PORTS[0], &[]);
    node.printed("topic create bills -p 1");
    node.produce("bills", "bill 0\nbill 1\nbill 2\nbill 3\nbill 4\nbill 5\n");
    assert_eq!(work(&node, 6, &[1, 4]), [0, 1, 2, 3, 4, 5]);
    assert_eq!(committed(&node), 1);
}

/// Runs a worker until it has begun `count` records, and returns their offsets. It retries none that fails.
#[tokio::main(flavor = "current_thread")]
async fn work(node: &Node, count: usize, failing: &'static [i64]) -> Vec<i64> {
    let config = ConsumerConfig::new(node.bootstrap()).unwrap().group("billing");
    let mut consumer = Consumer::new(config.offset_reset(OffsetReset::Earliest)).unwrap();
    consumer.subscribe(["bills"]).unwrap();
    let (sender, mut begun) = unbounded_channel();
    let handler = move |record: Record| {
        let offset = record.offset();
        sender.send((offset, record.value_as::<String>().unwrap())).unwrap();
        let has_failed = failing.contains(&offset);
        std::future::ready(if has_failed { Err(JobError::retry("not yet")) } else { Ok(()) })
    };
    let mut records = Vec::new();
    let shutdown = async {
        while records.len() < count {
            records.push(begun.recv().await.unwrap());
        }
    };
    let options = WorkOptions::new(1).retry_delay(PATIENCE, PATIENCE);
    timeout(PATIENCE, consumer.work(options, handler, shutdown)).await.unwrap().unwrap();
    records.extend(std::iter::from_fn(|| begun.try_recv().ok()));
    for (offset, value) in &records {
        assert_eq!(*value, format!("bill {offset}"));
    }
    let mut offsets = Vec::from_iter(records.into_iter().map(|(offset, _)| offset));
    offsets.sort_unstable();
    offsets
}

fn committed(node: &Node) -> i64 {
    node.json("group describe billing")["groups"][0]["partitions"][0]["committed"].as_i64().unwrap()
}

#[test]
fn the_next_worker_skips_the_finished_records() {
    for archive in archives_since(6) {
        let mut node = Node::upgraded(&archive.path().join("finished-lists"), &[]);
        assert_eq!(committed(&node), 1);
        node.produce("bills", "bill 6\n");
        assert_eq!(work(&node, 3, &[]), [1, 4, 6]);
        node.restart();
        assert_eq!(committed(&node), 7);
    }
}
