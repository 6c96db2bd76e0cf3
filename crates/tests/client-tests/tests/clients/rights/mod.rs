//! The rights that each API needs. One table holds for Headwater and for Apache Kafka.
//!
//! Each request is sent with exactly its rights, with none, and without each single one. A right that
//! implies a weaker one is also replaced by that. Each set of rights has a user of its own.

mod table;

use headwater_broker::testing::TestBroker;
use headwater_client::acl::{Acl, AclFilter, Operation, Resource, ResourceType};
use headwater_client::admin::{CreateAcls, DescribeAcls};
use headwater_client::{
    ApiKey, Connection, ConnectionConfig, ErrorCode, Operation as _, Request, TcpTransport,
    parse_bootstrap,
};
use headwater_client_tests::Kafka;
use headwater_harness::wait::PATIENCE;
use headwater_harness::wait::until;
use headwater_protocol::extension::mirror::action;
use headwater_protocol::extension::tier;
use headwater_protocol::header::encode_response;
use headwater_protocol::messages::api_versions::ApiVersionsRequest;
use headwater_protocol::messages::delete_transactional_ids::DeleteTransactionalIdsRequest;
use headwater_protocol::messages::mirror::MirrorRequest;
use headwater_protocol::messages::sasl_authenticate::SaslAuthenticateRequest;
use headwater_protocol::messages::sasl_handshake::SaslHandshakeRequest;
use headwater_protocol::messages::set_aside::SetAsideRequest;
use headwater_protocol::messages::tier::TierRequest;
use headwater_protocol::wire::Writer;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::pin::Pin;

const USERS_MAX: usize = 150;

/// Stands for an answer that has no error and leaves something out.
const HIDDEN: i16 = i16::MIN;

/// The APIs that need no right. A token is renewed and expired by its owner or renewer.
const FREE: [ApiKey; 5] = [
    ApiKey::ApiVersions,
    ApiKey::SaslHandshake,
    ApiKey::SaslAuthenticate,
    ApiKey::RenewDelegationToken,
    ApiKey::ExpireDelegationToken,
];

#[tokio::test]
async fn each_api_needs_its_rights() {
    let broker =
        TestBroker::start_with(settings().iter().map(|(name, value)| (*name, value.as_str())));
    let covered = check(broker.bootstrap(), own_cases()).await;
    let connection = log_in(broker.bootstrap(), "admin").await;
    let request = ApiVersionsRequest {
        client_software_name: "headwater".into(),
        client_software_version: "1".into(),
        ..Default::default()
    };
    let offered = ask(&connection, 3, &request).await.api_keys;
    for api in offered.iter().filter_map(|api| ApiKey::from_code(api.api_key)) {
        assert!(covered.contains(&api) || FREE.contains(&api), "the table has no row for {api:?}");
    }
}

#[tokio::test]
#[ignore = "needs Apache Kafka"]
async fn each_api_needs_the_same_rights_on_apache_kafka() {
    let kafka = Kafka::start_with(1, &settings());
    check(kafka.bootstrap(), Vec::new()).await;
}

/// The rows of APIs that Apache Kafka lacks.
fn own_cases() -> Vec<Case> {
    let denied = ErrorCode::ClusterAuthorizationFailed.code();
    let mirror = |action, operation| {
        case(&[0], MirrorRequest { action, name: "absent".into(), ..Default::default() })
            .needs(operation, Resource::CLUSTER, denied)
            .then(ErrorCode::ResourceNotFound)
    };
    let tiered = |action, operation| {
        case(&[0], TierRequest { action, topics: vec!["absent".into()], ..Default::default() })
            .needs(operation, Resource::CLUSTER, denied)
    };
    let absent = Resource::literal(ResourceType::Topic, "absent");
    let unreadable = ErrorCode::TopicAuthorizationFailed.code();
    let set_aside = || {
        let (action, id) = (headwater_protocol::extension::set_aside::action::READ, "0".into());
        case(&[0], SetAsideRequest { action, id, topic: "absent".into(), ..Default::default() })
    };
    let transactional_ids = vec!["absent".into()];
    vec![
        case(&[0], DeleteTransactionalIdsRequest { transactional_ids, ..Default::default() })
            .needs(
                Operation::Write,
                Resource::literal(ResourceType::TransactionalId, "absent"),
                ErrorCode::TransactionalIdAuthorizationFailed.code(),
            )
            .then(ErrorCode::TransactionalIdNotFound),
        set_aside().needs(Operation::Read, absent, unreadable).then(ErrorCode::ResourceNotFound),
        set_aside()
            .needs(Operation::Alter, Resource::CLUSTER, unreadable)
            .then(ErrorCode::ResourceNotFound),
        mirror(action::DESCRIBE, Operation::Describe),
        mirror(action::ALTER, Operation::Alter),
        tiered(tier::action::STATUS, Operation::Describe),
        tiered(tier::action::VERIFY, Operation::Alter).then(ErrorCode::UnknownTopicOrPartition),
        tiered(tier::action::LIST, Operation::Alter).then(ErrorCode::InvalidConfig),
        tiered(tier::action::RESTORE, Operation::Alter)
            .needs(Operation::Create, absent, ErrorCode::TopicAuthorizationFailed.code())
            .then(ErrorCode::InvalidConfig),
    ]
}

fn settings() -> Vec<(&'static str, String)> {
    let users: String = (0..USERS_MAX).map(|user| format!(" user_u{user}=secret")).collect();
    let jaas = format!(
        "org.apache.kafka.common.security.plain.PlainLoginModule required \
         username=admin password=secret user_admin=secret{users};"
    );
    let settings = [
        ("listener.security.protocol.map", "PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT"),
        ("listener.name.plaintext.plain.sasl.jaas.config", &jaas),
        ("inter.broker.listener.name", "PLAINTEXT"),
        ("sasl.enabled.mechanisms", "PLAIN"),
        ("sasl.mechanism.inter.broker.protocol", "PLAIN"),
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("super.users", "User:admin;User:ANONYMOUS"),
        ("delegation.token.secret.key", "key"),
        ("group.coordinator.rebalance.protocols", "classic,consumer,streams"),
        // The members that the table describes send no further heartbeat.
        ("group.consumer.session.timeout.ms", "3600000"),
        ("group.consumer.max.session.timeout.ms", "3600000"),
        ("group.share.session.timeout.ms", "3600000"),
        ("group.share.max.session.timeout.ms", "3600000"),
        ("share.coordinator.state.topic.num.partitions", "1"),
        ("share.coordinator.state.topic.replication.factor", "1"),
        ("share.coordinator.state.topic.min.isr", "1"),
        ("broker.session.timeout.ms", "600000"),
        ("offsets.topic.num.partitions", "1"),
        ("transaction.state.log.num.partitions", "1"),
    ];
    settings.map(|(name, value)| (name, value.to_owned())).into()
}

type Right = (Operation, Resource<'static>);

/// The error codes of a response, and all of it as text.
type Seen = (BTreeSet<i16>, String);
type Sender = Box<dyn Fn(Connection, i16) -> Pin<Box<dyn Future<Output = Seen>>>>;

/// One row of the table.
struct Case {
    api: ApiKey,
    versions: &'static [i16],
    send: Sender,
    /// Each right with the error for its lack, in the order in which the broker asks.
    needs: Vec<(Right, i16)>,
    /// The error with all rights.
    then: i16,
    /// A text that a whole answer contains.
    shows: &'static str,
}

fn case<R: Request<Response: Debug> + Clone + 'static>(
    versions: &'static [i16],
    request: R,
) -> Case {
    let send: Sender = Box::new(move |connection, version| {
        let request = request.clone();
        Box::pin(async move {
            let response = ask(&connection, version, &request).await;
            (errors::<R>(&response, version), format!("{response:?}"))
        })
    });
    Case { api: R::KEY, versions, send, needs: Vec::new(), then: 0, shows: "" }
}

impl Case {
    fn needs(mut self, operation: Operation, resource: Resource<'static>, error: i16) -> Self {
        self.needs.push(((operation, resource), error));
        self
    }

    fn then(self, error: ErrorCode) -> Self {
        Self { then: error.code(), ..self }
    }

    fn shows(self, shows: &'static str) -> Self {
        Self { shows, ..self }
    }

    /// Sets of rights, each with the error that it gets. The full set is last, because it may change something.
    fn trials(&self) -> Vec<(BTreeSet<Right>, i16)> {
        let all: BTreeSet<Right> = self.needs.iter().map(|(right, _)| *right).collect();
        let mut trials = vec![(BTreeSet::new(), self.needs[0].1)];
        for &((operation, resource), error) in &self.needs {
            let mut rights = all.clone();
            rights.remove(&(operation, resource));
            trials.push((rights.clone(), error));
            let weaker = match operation {
                Operation::Describe => continue,
                Operation::AlterConfigs => Operation::DescribeConfigs,
                // A user has no DESCRIBE, and Headwater refuses such an ACL.
                Operation::CreateTokens => Operation::DescribeTokens,
                Operation::DescribeTokens => Operation::CreateTokens,
                _ => Operation::Describe,
            };
            rights.insert((weaker, resource));
            trials.push((rights, error));
        }
        trials.push((all, self.then));
        trials.dedup();
        trials
    }
}

/// Runs the table and further rows, and returns the APIs that it covers.
async fn check(bootstrap: &str, more: Vec<Case>) -> Vec<ApiKey> {
    let admin = log_in(bootstrap, "admin").await;
    let mut cases = table::prepare(&admin).await;
    cases.extend(more);
    let sets: BTreeSet<_> = cases.iter().flat_map(Case::trials).map(|(rights, _)| rights).collect();
    let (mut users, mut acls) = (BTreeMap::new(), Vec::new());
    for (user, rights) in sets.into_iter().enumerate() {
        let principal = format!("User:u{user}");
        acls.extend(rights.iter().map(|right| Acl::allow(&principal, right.0, right.1).unwrap()));
        users.insert(rights, log_in(bootstrap, &format!("u{user}")).await);
    }
    grant(&admin, acls).await;
    let mut wrong = Vec::new();
    for case in &cases {
        for (rights, expected) in case.trials() {
            for &version in case.versions {
                let (mut errors, text) = (case.send)(users[&rights].clone(), version).await;
                if errors.is_empty() {
                    errors.insert(if text.contains(case.shows) { 0 } else { HIDDEN });
                }
                if errors != [expected].into() {
                    wrong.push(format!(
                        "{:?} v{version}: {errors:?}, not {expected}, with {rights:?}: {text:.600}",
                        case.api
                    ));
                }
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    cases.iter().map(|case| case.api).collect()
}

/// Creates ACLs, and waits until the broker knows them.
async fn grant(admin: &Connection, mut acls: Vec<Acl>) {
    acls.sort();
    let create = CreateAcls::from(acls.clone());
    succeed(admin, 3, &create.request(&create.keys(), 3).unwrap()).await;
    let list = DescribeAcls::from(AclFilter::default());
    until(async || {
        let response = succeed(admin, 3, &list.request(&[], 3).unwrap()).await;
        list.answered(&[], response, 3).remove(0).1.unwrap() == acls
    })
    .await;
}

async fn log_in(bootstrap: &str, user: &str) -> Connection {
    let (address, config) = (&parse_bootstrap(bootstrap).unwrap()[0], ConnectionConfig::default());
    let connection =
        Connection::open(&TcpTransport, address, None, config, PATIENCE).await.unwrap();
    succeed(&connection, 1, &SaslHandshakeRequest { mechanism: "PLAIN".into() }).await;
    let auth_bytes = format!("\0{user}\0secret").into();
    succeed(&connection, 1, &SaslAuthenticateRequest { auth_bytes, ..Default::default() }).await;
    connection
}

async fn succeed<R: Request<Response: Debug>>(
    connection: &Connection,
    version: i16,
    request: &R,
) -> R::Response {
    let response = ask(connection, version, request).await;
    assert!(errors::<R>(&response, version).is_empty(), "{response:?}");
    response
}

/// Repeats a request while a coordinator is not ready.
async fn ask<R: Request>(connection: &Connection, version: i16, request: &R) -> R::Response {
    use ErrorCode::{
        ConcurrentTransactions, CoordinatorLoadInProgress, CoordinatorNotAvailable, NotCoordinator,
    };
    let passing = [
        ConcurrentTransactions,
        CoordinatorLoadInProgress,
        CoordinatorNotAvailable,
        NotCoordinator,
    ];
    let mut last = None;
    until(async || {
        let response = last.insert(connection.call(request, version, PATIENCE).await.unwrap());
        errors::<R>(response, version).is_disjoint(&passing.map(ErrorCode::code).into())
    })
    .await;
    last.unwrap()
}

fn errors<R: Request>(response: &R::Response, version: i16) -> BTreeSet<i16> {
    let mut writer = Writer::new();
    encode_response::<R>(&mut writer, response, version, 0).unwrap();
    writer.error_codes().map(|(code, _)| code).filter(|code| *code != 0).collect()
}
