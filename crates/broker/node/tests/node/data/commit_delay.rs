//! Tests the delay between group commits. The test acts as the shell, and runs the commits one after another.

use super::busy::small;
use super::create;
use crate::support::Broker;
use headwater_log::{Completion, NO_TOKEN};
use headwater_node::Outbox;
use headwater_types::EndOffset;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Wake;
use std::time::Duration;

#[derive(Default)]
struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

#[test]
fn a_delay_ends_with_the_expected_append_and_syncs_continue_after_it_times_out() {
    let mut broker = Broker::start();
    create(&mut broker, "t", 1, &[]);
    let (node, disk, now) = (&broker.node, &broker.disk, broker.now);
    let partition = Arc::clone(node.view().partitions.values().next().unwrap());
    let append = || {
        partition.append(small(), None, now, &mut Outbox::new()).unwrap();
        node.end_round(&mut Outbox::new());
    };
    let end = |completion| {
        let (woken, took) = (Arc::new(Woken::default()), Some(Duration::from_millis(4)));
        (node.end_commit(completion, took, Arc::clone(&woken).into(), &mut Outbox::new()), woken)
    };
    let next = |token| {
        let (disk, task) = node.next_commit(token, &mut Outbox::new())?;
        Some(Completion { token, result: disk.run(&task) })
    };
    // Skip completions without a token. They belong to the journal's own tasks, such as the one after its first write.
    let submitted = || std::iter::from_fn(|| disk.run_submitted()).find(|it| it.token != NO_TOKEN);
    let is_committed = |end| partition.is_committed(EndOffset(end)).unwrap();

    // The first append starts a disk commit at once, so the other two must wait for the next commit.
    (0..3).for_each(|_| append());
    let first = submitted().unwrap();
    let token = first.token;
    assert_eq!(end(first).0, None, "one time tells too little");
    assert!(is_committed(1) && !is_committed(2));
    append();
    let second = next(token).unwrap();

    let (delay, woken) = end(second);
    assert_eq!(delay, Some(Duration::from_millis(3)));
    assert!(is_committed(4));
    for _ in 0..3 {
        assert!(!woken.0.load(Ordering::Relaxed));
        append();
    }
    assert!(woken.0.load(Ordering::Relaxed) && submitted().is_none());
    assert!(end(next(token).unwrap()).0.is_some() && is_committed(7));

    assert!(next(token).is_none(), "nothing has come");
    append();
    assert_eq!(end(submitted().unwrap()).0, None);
    assert!(is_committed(8));
}
