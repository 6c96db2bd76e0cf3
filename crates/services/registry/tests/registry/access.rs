//! Registries on a cluster with logins and ACLs.

use crate::{call_with, schema, start};
use headwater_broker::testing::{TestBroker, TestSecurity};
use headwater_client::AdminClient;
use headwater_client::acl::{Acl, AclFilter, Operation, Resource, ResourceType};
use headwater_harness::wait::until;
use headwater_http::on_behalf_of;
use headwater_http::testing::{basic, check_routes, route_users};
use headwater_registry::{ROUTES, Registry, StartError};
use serde_json::{Value, json};
use std::net::TcpListener;

/// `root` is a super user. Each password is the user's name.
struct Secured {
    broker: TestBroker,
    admin: AdminClient,
}

#[cfg(test)]
impl Secured {
    fn start() -> Self {
        let users = route_users().into_iter().chain(["root".to_owned(), "registry".to_owned()]);
        let security = users.fold(TestSecurity::new(), |all, user| all.user(&user, &user));
        let broker = TestBroker::start_with(security.settings().chain([
            ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
            ("super.users", "User:broker;User:root"),
            ("group.initial.rebalance.delay.ms", "0"),
        ]));
        let mut client = security.client_properties("root");
        client.push(("bootstrap.servers".to_owned(), broker.bootstrap().to_owned()));
        Self { admin: AdminClient::from_properties(client).unwrap(), broker }
    }

    async fn registry(&self, user: &str, more: &[(&str, &str)]) -> Result<Registry, StartError> {
        let own = [
            ("kafkastore.security.protocol", "SASL_PLAINTEXT"),
            ("kafkastore.sasl.mechanism", "PLAIN"),
            ("kafkastore.sasl.username", user),
            ("kafkastore.sasl.password", user),
            ("authentication.method", "KAFKA"),
            ("authentication.kafka.bootstrap.servers", self.broker.bootstrap()),
            ("authentication.kafka.security.protocol", "SASL_PLAINTEXT"),
            ("authentication.kafka.sasl.enabled.mechanisms", "PLAIN"),
        ];
        start(&self.broker, &[&own, more].concat()).await
    }

    async fn allow(&self, operations: &[Operation], resource: Resource<'_>) {
        let acls = operations.iter().map(|it| Acl::allow("User:registry", *it, resource).unwrap());
        let acls: Vec<_> = acls.collect();
        assert!(self.admin.create_acls(acls.clone()).await.iter().all(Result::is_ok));
        until(async || {
            let applied = self.admin.describe_acls(AclFilter::default()).await.unwrap();
            acls.iter().all(|acl| applied.contains(acl))
        })
        .await;
    }
}

async fn call_as(user: &str, registry: &Registry, line: &str, body: Value) -> (u16, Value) {
    call_with(registry, vec![("authorization", basic(user, user))], line, body).await
}

#[tokio::test(flavor = "multi_thread")]
async fn the_acls_of_the_caller_decide_also_through_a_follower() {
    let cluster = Secured::start();
    let leader = cluster.registry("root", &[]).await.unwrap();
    check_routes(&leader.url(), &cluster.admin, ROUTES).await;
    let follower = cluster.registry("root", &[("leader.eligibility", "false")]).await.unwrap();
    let ask =
        async |user: &str, line: &str, body: Value| call_as(user, &follower, line, body).await;

    let register = "POST /subjects/guarded-value/versions";
    assert_eq!(ask("root", "POST /subjects/Money/versions", schema("Money")).await.0, 200);
    let order = json!({
        "schema": r#"{"type":"record","name":"Order","fields":[{"name":"m","type":"Money"}]}"#,
        "references": [{"name": "Money", "subject": "Money", "version": 1}],
    });
    let (status, denial) = ask("topic_WRITE", register, order.clone()).await;
    let lack = "User:topic_WRITE lacks the permission DESCRIBE on the topic Money";
    assert!(status == 403 && denial.to_string().contains(lack), "{denial}");
    assert_eq!(ask("root", register, order.clone()).await.1["id"], 2);
    assert_eq!(ask("topic_WRITE", register, order).await.1["id"], 2);
    for line in ["GET /schemas/ids/2", "GET /subjects/Money/versions/1"] {
        assert_eq!(ask("topic_READ", line, Value::Null).await.0, 200, "{line}");
        let (status, denial) = ask("other_READ", line, Value::Null).await;
        let text = denial.to_string();
        assert!(status == 403 && text.contains("authorization.enabled"), "{text}");
        assert!(!text.contains("guarded"), "{text}");
    }
    assert_eq!(ask("topic_READ", "GET /subjects", Value::Null).await.1, json!(["guarded-value"]));

    let level = json!({"compatibility": "NONE"});
    for (path, enough, too_little) in [
        ("/contexts/c/config/guarded%2Dvalue", "topic_ALTER_CONFIGS", "cluster_ALTER_CONFIGS"),
        ("/config/:.c:other-value", "other_ALTER_CONFIGS", "topic_ALTER_CONFIGS"),
        ("/config/:.guarded-value", "cluster_ALTER_CONFIGS", "topic_ALTER_CONFIGS"),
        ("/contexts/guarded/config", "cluster_ALTER_CONFIGS", "topic_ALTER_CONFIGS"),
    ] {
        let line = format!("PUT {path}");
        assert_eq!(ask(too_little, &line, level.clone()).await.0, 403, "{line}");
        assert_eq!(ask(enough, &line, level.clone()).await.0, 200, "{line}");
    }

    // A node sends a user's change.
    for (user, status) in [("topic_READ", 403), ("topic_WRITE", 200)] {
        let named = on_behalf_of(&headwater_http::Principal::user(user));
        let headers =
            vec![("authorization", basic("root", "root")), ("x-headwater-on-behalf-of", named)];
        let line = "POST /subjects/guarded-key/versions";
        assert_eq!(call_with(&follower, headers, line, schema("Key")).await.0, status);
    }
    let open = cluster.registry("root", &[("authorization.enabled", "false")]).await.unwrap();
    assert_eq!(call_as("nobody", &open, "GET /schemas/ids/2", Value::Null).await.0, 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_that_cannot_catch_up_leaves_no_denial_to_its_leader() {
    let cluster = Secured::start();
    cluster.allow(&[Operation::Write], Resource::literal(ResourceType::Topic, "guarded")).await;
    let leader = cluster.registry("root", &[("authorization.enabled", "false")]).await.unwrap();
    let money = call_as("root", &leader, "POST /subjects/Money/versions", schema("Money")).await;
    assert_eq!(money.0, 200);
    let follower = cluster.registry("root", &[("leader.eligibility", "false")]).await.unwrap();
    let register = "POST /subjects/guarded-value/versions";
    assert_eq!(call_as("registry", &follower, register, schema("Order")).await.0, 200);

    cluster.broker.pause();
    let order = json!({
        "schema": r#"{"type":"record","name":"Order","fields":[{"name":"m","type":"Money"}]}"#,
        "references": [{"name": "Money", "subject": "Money", "version": 1}],
    });
    let (status, answer) = call_as("registry", &follower, register, order).await;
    cluster.broker.resume();
    assert_eq!(status, 403, "{answer}");
}

#[tokio::test]
async fn a_registry_without_its_user_or_acls_frees_all_and_can_start_later() {
    use Operation::{Create, Describe, DescribeConfigs, Read, Write};
    let cluster = Secured::start();
    cluster.allow(&[Read], Resource::literal(ResourceType::Group, "schema-registry")).await;
    // This socket does not listen. It only keeps other tests from getting the port.
    let held = tokio::net::TcpSocket::new_v4().unwrap();
    held.set_reuseaddr(true).unwrap();
    held.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let address = held.local_addr().unwrap();
    let listener = format!("http://{address}");
    let tasks = || tokio::runtime::Handle::current().metrics().num_alive_tasks();
    let fails = async |user: &str, more: &[(&str, &str)], reason: &str| {
        let before = tasks();
        let settings = [&[("listeners", listener.as_str())], more].concat();
        let error = cluster.registry(user, &settings).await.unwrap_err();
        assert!(!error.is_permanent() && error.to_string().contains(reason), "{error}");
        drop(TcpListener::bind(address).unwrap());
        until(async || tasks() <= before).await;
    };
    fails("unknown", &[], "_schemas").await;
    fails("registry", &[], "TOPIC_AUTHORIZATION_FAILED").await;
    let topic = Resource::literal(ResourceType::Topic, "_schemas");
    cluster.allow(&[Create, Read, Write, DescribeConfigs], topic).await;
    fails("registry", &[], "DESCRIBE on the cluster").await;
    cluster.allow(&[Describe, DescribeConfigs], Resource::CLUSTER).await;
    fails("registry", &[("kafkastore.fencing", "transactions")], "transactional id").await;

    let registry = cluster.registry("registry", &[("listeners", &listener)]).await.unwrap();
    let line = "POST /subjects/a/versions";
    assert_eq!(call_as("root", &registry, line, schema("a")).await.1["id"], 1);
}
