//! A cluster with logins and ACLs, and a proxy that connects as a super user.

use crate::support::*;
use headwater_broker::testing::{TestBroker, TestSecurity};
use headwater_client::acl::{Acl, AclFilter, Operation, Resource, ResourceType};
use headwater_client::internal::http::Call;
use headwater_client::{AdminClient, ClientConfig, Security};
use headwater_harness::wait::until;
use headwater_http::testing::{basic, route_users};
use serde_json::Value;
use std::cell::Cell;
use std::ops::Deref;

/// The super user. Each password is its user's name.
pub const ROOT: &str = "broker";

pub fn topic(name: &str) -> Resource<'_> {
    Resource::literal(ResourceType::Topic, name)
}

pub fn group(name: &str) -> Resource<'_> {
    Resource::literal(ResourceType::Group, name)
}

pub struct Secured {
    site: Site,
    pub admin: AdminClient,
    changes: Cell<u32>,
    _broker: TestBroker,
}

impl Secured {
    /// Its requests come from [`ROOT`]. The topics `t` and `secret` have one partition.
    pub async fn start(settings: &[(&str, &str)]) -> Self {
        let users = route_users().into_iter().chain([ROOT, "ada", "probe"].map(String::from));
        let security = users.fold(TestSecurity::new(), |all, user| all.user(&user, &user));
        let broker = TestBroker::start_with(security.settings().chain([
            ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
            ("group.initial.rebalance.delay.ms", "0"),
        ]));
        let mut client = security.client_properties(ROOT);
        client.push(("bootstrap.servers".to_owned(), broker.bootstrap().to_owned()));
        let mut all = properties(&[
            ("authentication.method", "KAFKA"),
            ("authentication.kafka.bootstrap.servers", broker.bootstrap()),
            ("authentication.kafka.security.protocol", "SASL_PLAINTEXT"),
            ("authentication.kafka.sasl.enabled.mechanisms", "PLAIN"),
        ]);
        all.extend(client.iter().map(|(name, value)| (format!("client.{name}"), value.clone())));
        all.extend(properties(settings));
        let site = Site::with(all, vec![("authorization", basic(ROOT, ROOT))]).await;
        site.create("t", 1).await;
        site.create("secret", 1).await;
        let (login, config) = Security::with_config(client, ClientConfig::from_properties).unwrap();
        let admin = AdminClient::with_security(config, login);
        Self { site, admin, changes: Cell::new(0), _broker: broker }
    }

    pub fn log_in(&mut self, user: &str) {
        self.site.headers = vec![("authorization", basic(user, user))];
    }

    /// Gives ada these permissions, and waits until the proxy knows them.
    pub async fn grant(&self, permissions: &[(Operation, Resource<'_>)]) {
        let acls =
            permissions.iter().map(|(operation, on)| Acl::allow("User:ada", *operation, *on));
        self.publish(acls.map(Result::unwrap).collect()).await;
    }

    /// Removes one of ada's permissions, and waits until the proxy knows that.
    pub async fn revoke(&self, operation: Operation, on: Resource<'_>) {
        let mut filter = AclFilter::applying_to(on.kind, on.name);
        (filter.principal, filter.operation) = (Some("User:ada".to_owned()), Some(operation));
        assert_eq!(self.admin.delete_acls(vec![filter]).await.remove(0).unwrap().len(), 1);
        self.publish(Vec::new()).await;
    }

    /// The proxy has all earlier changes when it has the last ACL, which only this function uses.
    async fn publish(&self, mut acls: Vec<Acl>) {
        let marker = format!("marker{}", self.changes.replace(self.changes.get() + 1));
        acls.push(Acl::allow("User:probe", Operation::Describe, topic(&marker)).unwrap());
        assert!(self.admin.create_acls(acls).await.iter().all(Result::is_ok));
        let url = format!("{}/topics/{marker}/partitions", self.proxy.url());
        until(async || {
            let headers = vec![("authorization", basic("probe", "probe"))];
            let answer = Call { headers, timeout: PATIENCE, ..Call::get(&url) }.send().await;
            (answer.unwrap().status == 404).then_some(())
        })
        .await;
    }

    /// The request gets Confluent's error for a missing permission, and its message has `part`.
    pub async fn denies(&self, method: &str, path: &str, body: Value, part: &str) {
        assert_denial(self.json(method, path, body).await, part);
    }

    /// The values at a JSON pointer in a list of version 3.
    pub async fn listed(&self, path: &str, pointer: &str) -> Value {
        column(self.get(path).await["data"].as_array().unwrap(), pointer)
    }
}

#[track_caller]
pub fn assert_denial((status, answer): (u16, Value), part: &str) {
    let has_part = answer["message"].as_str().is_some_and(|message| message.contains(part));
    assert!(status == 403 && answer["error_code"] == 40301 && has_part, "{status} {answer}");
}

impl Deref for Secured {
    type Target = Site;

    fn deref(&self) -> &Site {
        &self.site
    }
}
