//! Starts a new cluster, and gives up as soon as the start cannot succeed.
//!
//! A first start needs every voter. So after one broker has failed, the others would only wait for their timeout.

use super::{TestBroker, TestCluster, TestResult};
use crate::Broker;
use std::sync::OnceLock;
use std::time::{Duration, Instant};

const CHECK_EVERY: Duration = Duration::from_millis(20);

/// A controller's reasons to reject a peer, with the advice for each. A new cluster has no ACLs or stored credentials
/// yet, so a retry is rejected too.
const REJECTIONS: [(&str, &str); 2] = [
    ("authorization", "the authorizer denies the brokers: add their principal to super.users"),
    (
        "authentication",
        "the brokers cannot log in to each other: check their TLS and SASL settings",
    ),
];

/// Starts all brokers of a cluster that has never run. The error is that of the first broker that fails.
pub fn start_new_cluster(cluster: &mut TestCluster) -> TestResult<()> {
    let failure = &OnceLock::new();
    std::thread::scope(|scope| {
        for (_, broker) in super::cluster::brokers(cluster) {
            let work = move || {
                if let Err(error) = start(broker, failure) {
                    failure.get_or_init(|| error.to_string());
                }
            };
            if let Err(error) = std::thread::Builder::new().spawn_scoped(scope, work) {
                failure.get_or_init(|| error.to_string());
            }
        }
    });
    failure.get().map_or(Ok(()), |text| Err(text.as_str().into()))
}

fn start(broker: &mut TestBroker, failure: &OnceLock<String>) -> TestResult<()> {
    let (began, options) = (Instant::now(), broker.options()?);
    let hopeless = async {
        while failure.get().is_none() {
            tokio::time::sleep(CHECK_EVERY).await;
            if let Some(advice) = rejection(broker) {
                failure.get_or_init(|| advice.to_owned());
            } else if began.elapsed() > broker.timeout {
                let timeout = broker.timeout;
                failure
                    .get_or_init(|| format!("timed out after {timeout:?} waiting for the brokers"));
            }
        }
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build()?;
    broker.running = runtime.block_on(Broker::start_until(options, hopeless))?;
    Ok(())
}

fn rejection(broker: &TestBroker) -> Option<&'static str> {
    let shared = broker.faults.broker.lock().upgrade()?;
    let controller = shared.controller.get()?;
    REJECTIONS.iter().find(|(reason, _)| controller.has_refused(reason)).map(|(_, advice)| *advice)
}
