//! Prepares a shared cluster for the next test. It keeps its addresses and its services.

use crate::cluster::{Cluster, WAIT_MAX};
use crate::groups;
use crate::protocol::Disk;
use headwater_broker::internal::testing::{
    TestResult, call, expel_member, healthy_broker, healthy_ids, lift_protection, wait_for_metadata,
};
use headwater_broker::testing::TestCluster;
use headwater_protocol::messages::delete_groups::DeleteGroupsRequest;
use headwater_protocol::messages::delete_topics::{DeleteTopicState, DeleteTopicsRequest};
use headwater_types::topics::{DELETION_PROTECTION, is_service_state};
use headwater_types::{BrokerId, ErrorCode};
use std::time::Duration;

/// The names of internal topics begin with this, and so do those of the services' topics and groups.
const KEPT_PREFIX: char = '_';

/// The protocol types of the registry's and of Connect's groups.
const SERVICE_PROTOCOLS: [&str; 2] = ["sr", "connect"];

/// Ends the manual faults, and deletes the application's topics and groups.
pub(crate) fn reset(cluster: &mut Cluster) -> TestResult<()> {
    cluster.faults.cancel_queued();
    cluster.set_disk(None, Disk::Working)?;
    for broker in cluster.select(None)? {
        broker.delay_requests(Duration::ZERO);
        broker.resume();
    }
    cluster.start(None)?;
    cluster.wait_for_failover()?;
    delete_topics(&cluster.brokers)?;
    cluster.wait_until_in_sync()?;
    healthy_ids(&cluster.brokers).into_iter().try_for_each(|id| delete_groups(&cluster.brokers, id))
}

fn delete_topics(cluster: &TestCluster) -> TestResult<()> {
    let (broker, image) = healthy_broker(cluster)?;
    let doomed: Vec<_> = image.topics().filter(|it| !it.name.starts_with(KEPT_PREFIX)).collect();
    let Some(&to) = healthy_ids(cluster).first().filter(|_| !doomed.is_empty()) else {
        return Ok(());
    };
    for topic in &doomed {
        if is_service_state(&topic.name) || topic.configs.contains_key(DELETION_PROTECTION) {
            // If a rule forbids this, the deletion fails.
            let _ = lift_protection(broker, &topic.name);
        }
    }
    let topics = doomed.iter().map(|it| DeleteTopicState { topic_id: it.id, ..Default::default() });
    let timeout_ms = WAIT_MAX.as_millis().try_into()?;
    let request =
        DeleteTopicsRequest { topics: topics.collect(), timeout_ms, ..Default::default() };
    for result in call(broker, to, &request)?.responses {
        check("a topic", result.error_code, ErrorCode::UnknownTopicId)?;
    }
    wait_for_metadata(cluster, "the deletion of the topics", |image| {
        doomed.iter().all(|it| image.topic(it.id).is_none())
    })
}

fn delete_groups(cluster: &TestCluster, coordinator: BrokerId) -> TestResult<()> {
    let (broker, _) = healthy_broker(cluster)?;
    for group in groups::list(cluster, coordinator)? {
        let name = group.group_id;
        if name.starts_with(KEPT_PREFIX) || SERVICE_PROTOCOLS.contains(&&*group.protocol_type) {
            continue;
        }
        for member in groups::describe(cluster, &name)?.unwrap_or_default().members {
            // The member may have left meanwhile. If it stays, the deletion fails.
            let _ = expel_member(broker, &name, Some(&member.id));
        }
        let request =
            DeleteGroupsRequest { groups_names: vec![name.clone()], ..Default::default() };
        for result in call(broker, coordinator, &request)?.results {
            check(&format!("group {name}"), result.error_code, ErrorCode::GroupIdNotFound)?;
        }
    }
    Ok(())
}

/// `absent` is the error for something that a client has deleted meanwhile.
fn check(what: &str, code: i16, absent: ErrorCode) -> TestResult<()> {
    match ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError) {
        code if code == ErrorCode::None || code == absent => Ok(()),
        code => Err(format!("cannot delete {what}: {}", code.name()).into()),
    }
}
