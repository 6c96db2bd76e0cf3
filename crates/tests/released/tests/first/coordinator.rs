//! Programs of users of `headwater-coordinator`.

#[test]
fn first_steps() {
    use headwater_coordinator::Timers;

    let mut timers = Timers::default();
    timers.remind("look after member 7", 10_000);
    assert_eq!(timers.next_ms(), Some(10_000));
    assert_eq!(timers.pop_due(10_000), Some("look after member 7"));
}
