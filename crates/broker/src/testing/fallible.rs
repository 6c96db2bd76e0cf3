//! The test broker's operations with errors instead of panics, for a program that must survive a wrong command. Each
//! wait has a timeout.

use super::TestBroker;
use super::wait::wait_within;
use crate::Broker;
use headwater_metadata::image::Image;
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

pub use super::calls::call;
pub use super::cluster::{
    Layout, brokers, healthy_broker, healthy_ids, stopped_cluster, wait_for_metadata,
};
pub use super::first_start::start_new_cluster;
pub use super::intercept::{
    Action, ClientRequest, Interception, Interceptor, RequestFault, is_broker,
};
pub use super::leaders::move_leader;
pub use super::members::{GroupView, MemberView, describe_group, expel_member};
pub use super::port::Port;
pub use super::refusal::{TOPIC_APIS, api_of};
pub use super::setup::{create_topic, lift_protection, set_group_config};
pub use super::wait::poll_until;

/// The error is a text for the test's author.
pub type TestResult<T> = Result<T, Box<dyn Error + Send + Sync>>;

/// Checks that the broker could start with these settings on top of its own. An unknown name is an error.
pub fn check_settings(broker: &TestBroker, settings: &[(String, String)]) -> TestResult<()> {
    let config = settings.iter().fold(broker.config(), |all, (name, value)| all.set(name, value));
    crate::trust::check_security(&config.strict(true).build()?)?;
    Ok(())
}

/// Shows all client requests to the interceptor, also after a restart. Only the first call has an effect.
pub fn intercept(broker: &TestBroker, interceptor: Arc<dyn Interceptor>) {
    broker.faults.set_interceptor(interceptor);
}

/// Whether the broker has started and not stopped, by a command or after a fatal error.
pub fn is_running(broker: &TestBroker) -> bool {
    broker.running_state().is_ok_and(|shared| shared.fatal.get().is_none())
}

/// Whether the test has paused the broker.
pub fn is_paused(broker: &TestBroker) -> bool {
    broker.faults.is_paused()
}

/// Whether the test delays the broker's requests.
pub fn is_delayed(broker: &TestBroker) -> bool {
    !broker.faults.delay().is_zero()
}

/// The number of voters in the quorum, as this broker knows it.
pub fn voters_count(broker: &TestBroker) -> TestResult<usize> {
    Ok(broker.running_state()?.node.quorum().voters.len())
}

/// Whether the test has made the broker's disk full, broken or hung.
pub fn has_disk_fault(broker: &TestBroker) -> bool {
    broker.disk.has_fault()
}

/// The broker's metadata if it is healthy, which means running, not paused and without a disk fault.
pub(super) fn healthy_image(broker: &TestBroker) -> Option<Arc<Image>> {
    broker.image().filter(|_| is_running(broker) && !has_disk_fault(broker))
}

/// Starts a broker that is not running.
pub fn start(broker: &mut TestBroker) -> TestResult<()> {
    // After a fatal error its threads may still hold the log directory.
    broker.kill();
    let starting = Broker::start(broker.options()?);
    broker.running = Some(wait_within(broker.timeout, "a majority of the brokers", starting)??);
    Ok(())
}

/// Stops the broker cleanly, if it runs.
pub fn stop(broker: &mut TestBroker) -> TestResult<()> {
    let Some(running) = broker.running.take() else { return Ok(()) };
    Ok(wait_within(broker.timeout, "the shutdown", running.shutdown())??)
}

/// Kills a broker whose whole cluster ends. Its controller would otherwise wait a second for a successor.
pub fn discard(broker: &mut TestBroker) {
    if let Some(controller) =
        broker.running_state().ok().and_then(|it| it.controller.get().cloned())
    {
        controller.skip_leadership_transfer();
    }
    broker.kill();
}

/// The settings with which the broker starts next.
pub fn server_config(broker: &TestBroker) -> TestResult<crate::ServerConfig> {
    Ok(broker.config().build()?)
}

/// Kills the broker and empties its log directory.
pub fn lose_disk(broker: &mut TestBroker) -> TestResult<()> {
    broker.kill();
    std::fs::remove_dir_all(broker.log_dir())?;
    Ok(std::fs::create_dir(broker.log_dir())?)
}

/// Advances the broker's clocks, and waits for the work that became due.
pub fn advance(broker: &TestBroker, by: Duration) -> TestResult<()> {
    broker.faults.advance(by);
    let Some(running) = &broker.running else { return Ok(()) };
    wait_within(broker.timeout, "the broker's timers", running.catch_up())
}
