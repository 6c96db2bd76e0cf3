//! Performs a [`Call`] and returns its [`Outcome`], over any kind of connection. Both the tokio shell and the
//! simulation send the core's requests through here.

use crate::core::{Call, Farewell, GroupCall, GroupResponse, Outcome, SIDE_HEARTBEAT};
use crate::membership::calls::{self as classic, forget_if_moved};
use crate::membership::core::Call as ClassicCall;
use headwater_client::internal::calls::{Brokers, Link, connection, connection_to, refresh, run};
use headwater_client::{CallError, Destination, Route, SendError, Unsupported, VersionRange};
use headwater_protocol::extension::group::{
    ask_for_session_timeout, session_timeout_ms, set_session_timeout,
};
use headwater_protocol::messages::consumer_group_heartbeat::ConsumerGroupHeartbeatRequest;
use headwater_protocol::messages::describe_configs::{
    DescribeConfigsRequest, DescribeConfigsResource,
};
use headwater_protocol::messages::fetch::{FetchRequest, FetchResponse};
use headwater_protocol::messages::heartbeat::HeartbeatRequest;
use headwater_protocol::messages::streams_group_heartbeat::{
    StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse,
};
use headwater_protocol::{ApiKey, Request};
use headwater_types::BrokerId;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

/// The first version of Fetch that names topics by id.
const FETCH_BY_ID_FROM: i16 = 13;
/// The first version of Fetch that reports a diverging epoch.
const FETCH_EPOCH_FROM: i16 = 12;
/// The first version of ConsumerGroupHeartbeat in which members generate their own ids (KIP-1082).
const HEARTBEAT_FROM: i16 = 1;
/// The resource type of a group in DescribeConfigs.
const GROUP_RESOURCE: i8 = 32;
const SESSION_CONFIG: &str = "consumer.session.timeout.ms";

/// Separate connections for each kind of request. Brokers respond in order, so a long poll would block the requests
/// after it.
#[derive(Clone, Debug)]
pub struct Connections<B> {
    /// The connections for requests that brokers answer at once, such as Metadata and ListOffsets.
    pub plain: B,
    /// The connections for Fetch requests.
    pub fetching: B,
    /// The connections for requests to the group coordinator.
    pub group: B,
    /// The group's id, for consumers that have one.
    pub group_id: Option<Arc<str>>,
}

/// Sends a call and waits for its outcome. A heartbeat may have a time limit.
pub async fn execute<B: Brokers>(
    connections: Connections<B>,
    call: Call,
    heartbeat_timeout_ms: Option<u64>,
) -> Outcome {
    match call {
        Call::Refresh(topics) => Outcome::Refreshed(refresh(&connections.plain, &topics).await),
        Call::Fetch { broker, request } => {
            Outcome::Fetched(broker, fetch(&connections.fetching, broker, request).await)
        }
        Call::ListOffsets { ticket, mut call } => {
            let timeout = connections.plain.config().request_timeout;
            call.timeout_ms = i32::try_from(timeout.as_millis()).unwrap_or(i32::MAX);
            Outcome::ListedOffsets(ticket, run(&connections.plain, call).await)
        }
        Call::FetchOffsets { ticket, call } => {
            Outcome::FetchedOffsets(ticket, run(&connections.plain, call).await)
        }
        Call::Commit(call) => Outcome::Committed(run(&connections.plain, call).await),
        Call::Group { member, call } => {
            let group = connections.group_id.as_deref().unwrap_or_default();
            let is_side = member & SIDE_HEARTBEAT != 0;
            let brokers = if is_side { &connections.plain } else { &connections.group };
            let is_heartbeat =
                matches!(call, GroupCall::Heartbeat(_) | GroupCall::ConsumerHeartbeat(_));
            let response = match heartbeat_timeout_ms.filter(|_| is_heartbeat) {
                Some(timeout_ms) => heartbeat_within(brokers, group, call, timeout_ms).await,
                None => coordinate(brokers, group, call).await,
            };
            Outcome::Group(member, response)
        }
    }
}

async fn fetch<B: Brokers>(
    brokers: &B,
    broker: BrokerId,
    mut request: FetchRequest,
) -> Result<FetchResponse, CallError> {
    let connection = connection(brokers, Route::Broker(broker)).await?;
    let mut version = connection.version::<FetchRequest>()?;
    let named = request.topics.iter().map(|topic| topic.topic_id);
    let forgotten = request.forgotten_topics_data.iter().map(|topic| topic.topic_id);
    if named.chain(forgotten).any(|id| id.is_zero()) {
        version = version.min(FETCH_BY_ID_FROM - 1);
    }
    if version < FETCH_EPOCH_FROM {
        let partitions = request.topics.iter_mut().flat_map(|topic| &mut topic.partitions);
        partitions.for_each(|partition| partition.last_fetched_epoch = -1);
    }
    let wait = Duration::from_millis(u64::try_from(request.max_wait_ms).unwrap_or(0));
    connection.call(&request, version, brokers.config().request_timeout + wait).await
}

/// Sends the request of a [`StreamsMember`](crate::core::membership::StreamsMember) to its coordinator.
///
/// # Errors
/// The request got no response.
pub async fn streams_heartbeat<B: Brokers>(
    brokers: &B,
    request: &StreamsGroupHeartbeatRequest,
) -> Result<StreamsGroupHeartbeatResponse, CallError> {
    let coordinator = Destination::Coordinator { group: request.group_id.to_string() };
    let response = headwater_client::internal::calls::call(brokers, &coordinator, request).await;
    if !response.as_ref().is_ok_and(|response| response.error_code == 0) {
        brokers.update_cluster(|cluster| cluster.without_coordinator(&request.group_id));
    }
    response
}

/// Sends a member's request to the coordinator of its group.
///
/// # Errors
/// The request got no response.
pub async fn coordinate<B: Brokers>(
    brokers: &B,
    group: &str,
    call: GroupCall,
) -> Result<GroupResponse, CallError> {
    let call = match call {
        GroupCall::ConsumerHeartbeat(request) => {
            let timeout = brokers.config().request_timeout;
            let response = consumer_heartbeat(brokers, group, request, timeout).await;
            forget_if_moved(brokers, group, response.as_ref().ok().map(GroupResponse::code));
            return response;
        }
        GroupCall::Join { request, wait_ms } => ClassicCall::Join { request, wait_ms },
        GroupCall::Sync { request, wait_ms } => ClassicCall::Sync { request, wait_ms },
        GroupCall::Heartbeat(request) => ClassicCall::Heartbeat(request),
        GroupCall::Leave(Farewell { group, member_id }) => ClassicCall::Leave { group, member_id },
    };
    classic::coordinate(brokers, group, call).await.map(GroupResponse::classic)
}

/// Sends a heartbeat. The time limit includes the search for the coordinator.
async fn heartbeat_within<B: Brokers>(
    brokers: &B,
    group: &str,
    call: GroupCall,
    timeout_ms: u64,
) -> Result<GroupResponse, CallError> {
    // The request gets a timeout too, because that closes a dead connection.
    let timeout = brokers.config().request_timeout.min(Duration::from_millis(timeout_ms));
    let is_classic = matches!(call, GroupCall::Heartbeat(_));
    let api = if is_classic { ApiKey::Heartbeat } else { ApiKey::ConsumerGroupHeartbeat };
    let mut heartbeat = pin!(async {
        match call {
            GroupCall::Heartbeat(request) => {
                let coordinator = Destination::Coordinator { group: group.to_owned() };
                let connection = connection_to(brokers, &coordinator).await?;
                let version = connection.version::<HeartbeatRequest>()?;
                connection.call(&request, version, timeout).await.map(GroupResponse::Heartbeat)
            }
            GroupCall::ConsumerHeartbeat(request) => {
                consumer_heartbeat(brokers, group, request, timeout).await
            }
            call => coordinate(brokers, group, call).await,
        }
    });
    let mut deadline = pin!(brokers.sleep_until(brokers.now_ms().saturating_add(timeout_ms)));
    let timed_out = |()| Err(CallError::TimedOut { api, waited_ms: timeout_ms, last: None });
    let response = poll_fn(|cx| match heartbeat.as_mut().poll(cx) {
        Poll::Pending => deadline.as_mut().poll(cx).map(timed_out),
        ready => ready,
    });
    let response = response.await;
    forget_if_moved(brokers, group, response.as_ref().ok().map(GroupResponse::code));
    response
}

/// Sends a KIP-848 heartbeat. The response to a join also has the session timeout, if the broker tells it.
async fn consumer_heartbeat<B: Brokers>(
    brokers: &B,
    group: &str,
    mut request: ConsumerGroupHeartbeatRequest,
    timeout: Duration,
) -> Result<GroupResponse, CallError> {
    let connection =
        connection_to(brokers, &Destination::Coordinator { group: group.to_owned() }).await?;
    let version = connection.version::<ConsumerGroupHeartbeatRequest>()?;
    if version < HEARTBEAT_FROM {
        let api = ConsumerGroupHeartbeatRequest::KEY;
        let ours = VersionRange { min: HEARTBEAT_FROM, max: HEARTBEAT_FROM };
        let theirs = connection.versions().range(api);
        let cause = SendError::Unsupported(Unsupported { api, ours, theirs });
        return Err(CallError::Send { broker: connection.broker().clone(), api, cause });
    }
    ask_for_session_timeout(&mut request.unknown_tagged_fields);
    let mut response = connection.call(&request, version, timeout).await?;
    let fields = &mut response.unknown_tagged_fields;
    if (request.member_epoch, response.error_code) == (0, 0)
        && session_timeout_ms(fields).is_none()
        && let Some(session_ms) = describe_session_timeout(&connection, group, timeout).await
    {
        set_session_timeout(fields, session_ms);
    }
    Ok(GroupResponse::ConsumerHeartbeat(response))
}

/// Reads the session timeout from the group's configs, which is the only way with Apache Kafka. `None` if the client
/// lacks the permission.
async fn describe_session_timeout(
    connection: &impl Link,
    group: &str,
    timeout: Duration,
) -> Option<i32> {
    let resource = DescribeConfigsResource {
        resource_type: GROUP_RESOURCE,
        resource_name: group.into(),
        configuration_keys: Some(vec![SESSION_CONFIG.into()]),
        ..Default::default()
    };
    let request = DescribeConfigsRequest { resources: vec![resource], ..Default::default() };
    let version = connection.version::<DescribeConfigsRequest>().ok()?;
    let response = connection.call(&request, version, timeout).await.ok()?;
    let mut configs = response.results.into_iter().flat_map(|result| result.configs);
    configs.find(|config| config.name == SESSION_CONFIG)?.value?.parse().ok()
}
