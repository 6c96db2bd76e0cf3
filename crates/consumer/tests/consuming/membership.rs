//! Members in groups of an embedded broker.

use headwater_broker::testing::{Api, ErrorCode, TestBroker};
use headwater_client::{Client, ClientConfig, parse_bootstrap};
use headwater_consumer::internal::membership::{
    Assignor, Bytes, Candidate, Error, Event, GroupOptions, Membership,
};
use std::time::Duration;

const PATIENCE: Duration = Duration::from_secs(300);

/// Tells each member the chosen protocol and the sorted names of all members.
struct Roll {
    name: &'static str,
    protocols: &'static [&'static str],
}

impl Assignor for Roll {
    fn protocols(&mut self) -> Vec<(String, Bytes)> {
        self.protocols.iter().map(|&protocol| (protocol.to_owned(), self.name.into())).collect()
    }

    fn assign(&mut self, protocol: &str, leader: &str, all: &[Candidate]) -> Vec<(String, Bytes)> {
        assert!(all.iter().any(|member| member.id == leader));
        let mut names: Vec<_> =
            all.iter().map(|it| str::from_utf8(&it.metadata).unwrap()).collect();
        names.sort_unstable();
        let roll = Bytes::from(format!("{protocol}: {}", names.join(" ")));
        all.iter().map(|member| (member.id.clone(), roll.clone())).collect()
    }
}

fn broker() -> TestBroker {
    TestBroker::start_with([
        ("group.initial.rebalance.delay.ms", "0"),
        ("group.min.session.timeout.ms", "100"),
    ])
}

/// The session timeout exceeds the test timeout, so no test can pass just because a session expired.
fn options() -> GroupOptions {
    GroupOptions::new("g", "roll")
        .session_timeout(PATIENCE * 2)
        .rebalance_timeout(PATIENCE * 2)
        .heartbeat_interval(Duration::from_millis(20))
}

fn join_with(broker: &TestBroker, options: GroupOptions, roll: Roll) -> Membership {
    // Use long timeouts, because a member sends LeaveGroup only once.
    let config = ClientConfig {
        connect_timeout: PATIENCE,
        connect_timeout_max: PATIENCE,
        request_timeout: PATIENCE,
        ..ClientConfig::new(parse_bootstrap(broker.bootstrap()).unwrap())
    };
    Membership::join(Client::new(config), options, roll)
}

fn join(broker: &TestBroker, options: GroupOptions, name: &'static str) -> Membership {
    join_with(broker, options, Roll { name, protocols: &["v1"] })
}

async fn next(member: &mut Membership) -> Result<Event, Error> {
    tokio::time::timeout(PATIENCE, member.next()).await.unwrap()
}

/// Returns the generation.
async fn assigned(member: &mut Membership, roll: &str) -> i32 {
    let event = next(member).await;
    let Ok(Event::Assigned { generation, assignment, .. }) = event else { panic!("{event:?}") };
    assert_eq!(assignment, roll);
    generation
}

#[tokio::test]
async fn members_agree_on_a_protocol_and_rebalance_when_one_comes_or_goes() {
    let broker = broker();
    let mut a = join_with(&broker, options(), Roll { name: "a", protocols: &["v2", "v1"] });
    let first = assigned(&mut a, "v2: a").await;
    let mut b = join(&broker, options(), "b");
    assert_eq!(next(&mut a).await, Ok(Event::Revoked));
    let early = tokio::time::timeout(Duration::from_millis(200), b.next()).await;
    assert!(early.is_err(), "the group waits until a has finished its work");
    assert_eq!(assigned(&mut a, "v1: a b").await, first + 1);
    assert_eq!(assigned(&mut b, "v1: a b").await, first + 1);

    a.leave().await;
    assert_eq!(next(&mut a).await, Err(Error::Left));
    assert_eq!(next(&mut b).await, Ok(Event::Revoked));
    assigned(&mut b, "v1: b").await;

    let mut c = join(&broker, options(), "c");
    assert_eq!(next(&mut b).await, Ok(Event::Revoked));
    assigned(&mut b, "v1: b c").await;
    assigned(&mut c, "v1: b c").await;
    drop(b);
    assert_eq!(next(&mut c).await, Ok(Event::Revoked));
    assigned(&mut c, "v1: c").await;
}

#[tokio::test]
async fn a_leader_that_rejoins_starts_a_generation() {
    let broker = broker();
    let mut a = join(&broker, options(), "a");
    let first = assigned(&mut a, "v1: a").await;
    a.rejoin();
    assert_eq!(next(&mut a).await, Ok(Event::Revoked));
    assert_eq!(assigned(&mut a, "v1: a").await, first + 1);
}

#[tokio::test]
async fn a_member_is_lost_while_its_coordinator_hangs_and_returns_afterwards() {
    let broker = broker();
    let mut a = join(&broker, options().session_timeout(Duration::from_secs(2)), "a");
    assigned(&mut a, "v1: a").await;
    broker.pause();
    assert_eq!(next(&mut a).await, Ok(Event::Lost));
    broker.resume();
    assigned(&mut a, "v1: a").await;
}

#[tokio::test]
async fn a_member_that_is_cut_off_in_a_join_is_lost_after_a_session() {
    let broker = broker();
    let mut a = join(&broker, options().session_timeout(Duration::from_secs(2)), "a");
    // On a busy machine, such a short session can expire unprompted.
    while next(&mut a).await != Ok(Event::Revoked) {
        a.rejoin();
    }
    broker.pause();
    assert_eq!(next(&mut a).await, Ok(Event::Lost));
    broker.resume();
    assigned(&mut a, "v1: a").await;
}

#[tokio::test]
async fn a_member_retries_transient_errors_and_reports_the_others() {
    let broker = broker();
    broker.refuse(Api::JoinGroup, ErrorCode::NotCoordinator, 1);
    broker.refuse(Api::SyncGroup, ErrorCode::RebalanceInProgress, 1);
    let mut a = join(&broker, options(), "a");
    assigned(&mut a, "v1: a").await;

    broker.refuse(Api::Heartbeat, ErrorCode::IllegalGeneration, 1);
    assert_eq!(next(&mut a).await, Ok(Event::Lost));
    assigned(&mut a, "v1: a").await;

    broker.refuse(Api::Heartbeat, ErrorCode::GroupAuthorizationFailed, 1);
    assert_eq!(next(&mut a).await, Ok(Event::Lost));
    let error = next(&mut a).await.unwrap_err();
    assert_eq!(error.error_code(), Some(ErrorCode::GroupAuthorizationFailed));
    assigned(&mut a, "v1: a").await;

    let mut stranger = join_with(&broker, options(), Roll { name: "b", protocols: &["v9"] });
    let error = next(&mut stranger).await.unwrap_err();
    assert_eq!(error.error_code(), Some(ErrorCode::InconsistentGroupProtocol));
}

#[tokio::test]
async fn a_static_member_returns_to_its_generation_and_fences_the_old_instance() {
    let broker = broker();
    let mut old = join(&broker, options().instance_id("i"), "a");
    let first = assigned(&mut old, "v1: a").await;
    let mut new = join(&broker, options().instance_id("i"), "a");
    assert_eq!(assigned(&mut new, "v1: a").await, first);
    assert_eq!(next(&mut old).await, Ok(Event::Lost));
    assert_eq!(next(&mut old).await.unwrap_err().error_code(), Some(ErrorCode::FencedInstanceId));
}

#[tokio::test]
async fn invalid_options_are_rejected() {
    let broker = broker();
    for options in [
        options().heartbeat_interval(Duration::ZERO),
        options().heartbeat_interval(PATIENCE * 2),
        GroupOptions::new("", "roll"),
    ] {
        assert!(matches!(next(&mut join(&broker, options, "a")).await, Err(Error::Options(_))));
    }
}
