//! Programs of users of `headwater-node`.

#[test]
fn first_steps() {
    use headwater_node::{Now, Outbox, Worker, WorkerId};

    let worker = Worker::new(WorkerId(0));
    assert_eq!(worker.next_deadline(), None, "nothing waits yet");
    assert!(Outbox::new().is_empty());
    assert_eq!(Now::default().deadline_after(5), 5);
}
