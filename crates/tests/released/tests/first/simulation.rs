//! Programs of users of `headwater-simulation`.

#[test]
fn first_steps() {
    fn program() -> Result<(), impl std::fmt::Debug> {
        use headwater_simulation::{Plan, Simulation, Trace};

        let plan = Plan::draw(7)?.shortened(20);
        let (outcome, _) = Simulation::new(plan, Trace::default()).run();
        assert_eq!(outcome.violations, []);
        assert!(outcome.tally.acknowledged > 0);
        Ok::<(), Box<dyn std::error::Error>>(())
    }
    program().unwrap();
}

#[test]
fn the_ends_of_connections() {
    use headwater_simulation::machine::Process;
    use headwater_simulation::network::{Network, PipeId, Side};

    let _: fn(&mut Network, PipeId) = Network::vanish;
    let _: fn(&mut Process, PipeId) = Process::closed;
    let is_machine = |side| match side {
        Side::Client => false,
        Side::Machine => true,
    };
    assert!(is_machine(Side::Client.other()));
}
