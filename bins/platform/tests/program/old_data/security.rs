//! ACLs, SCRAM users, quotas and delegation tokens. Alice's are in a metadata snapshot, and Bob's in the log after it.

use super::support::*;
use crate::support::Running;
use headwater_consumer::client::acl::{Acl, AclFilter, Operation, Resource, ResourceType};
use headwater_consumer::client::admin::{NewDelegationToken, Principal, QuotaEntity, ScramHash};
use headwater_consumer::{AdminClient, AdminError, ErrorCode};
use headwater_harness::wait::until_equal;
use headwater_producer::{Producer, Record};
use std::collections::{BTreeMap, BTreeSet};

const ITERATIONS: u16 = 4100;
const QUOTA: (&str, f64) = ("producer_byte_rate", 1e6);

pub async fn write(platform: &Platform) {
    let broker = Broker::start(platform, "--set metadata.log.max.record.bytes.between.snapshots=1");
    broker.add("alice").await;
    broker.check(&["alice"]).await;
    // The check has created this topic after Alice's other records.
    until_equal(true, async || snapshot_has(platform, "alice-orders")).await;
    stop(broker.running);

    let broker = Broker::start(platform, "");
    broker.add("bob").await;
    broker.add("eve").await;
    broker.remove("eve").await;
    broker.check(&["alice", "bob"]).await;
    stop(broker.running);
    assert!(!snapshot_has(platform, "bob-orders"));
}

#[tokio::test(flavor = "multi_thread")]
async fn users_and_tokens_log_in_with_their_permissions() {
    for platform in Platform::upgraded("security") {
        let broker = Broker::start(&platform, "");
        broker.check(&["alice", "bob"]).await;
        broker.assert_refuses("eve").await;
        broker.remove("alice").await;
        broker.add("carol").await;
        stop(broker.running);

        let broker = Broker::start(&platform, "");
        broker.check(&["bob", "carol"]).await;
        broker.assert_refuses("alice").await;
        stop(broker.running);
    }
}

struct Broker<'a> {
    platform: &'a Platform,
    running: Running,
    /// A super user on the open listener.
    admin: AdminClient,
    sasl_address: String,
}

impl<'a> Broker<'a> {
    fn start(platform: &'a Platform, options: &str) -> Self {
        let mut running = platform.start(&format!(
            "--without registry,connect,sql,rest,console {options} \
             --set listeners=PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0 \
             --set sasl.enabled.mechanisms=SCRAM-SHA-256,SCRAM-SHA-512 \
             --set authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer \
             --set super.users=User:ANONYMOUS --set delegation.token.secret.key=only-for-tests \
             --set delegation.token.expiry.time.ms={CENTURY_MS} \
             --set delegation.token.max.lifetime.ms={CENTURY_MS}"
        ));
        let admin =
            AdminClient::from_properties([("bootstrap.servers", running.broker())]).unwrap();
        let sasl_address = running.after("listens on  SASL_PLAINTEXT://");
        Self { platform, running, admin, sasl_address }
    }

    /// Creates a user with ACLs, a quota and a token. The token's login goes into a file of the user's name.
    async fn add(&self, user: &str) {
        for hash in ScramHash::ALL {
            self.admin
                .set_scram_password(user, hash, &password(user), ITERATIONS.into())
                .await
                .unwrap();
        }
        self.admin.create_acls(acls(user)).await.into_iter().for_each(Result::unwrap);
        self.admin.alter_quotas(&entity(user), &[(QUOTA.0, Some(QUOTA.1))]).await.unwrap();
        let mut new = NewDelegationToken::default();
        new.renewers.push(Principal::user("renewer"));
        let token = self.client(user).create_delegation_token(new).await.unwrap();
        std::fs::write(self.platform.path(user), token.jaas_config()).unwrap();
    }

    async fn remove(&self, user: &str) {
        let owner = self.client(user);
        let token = owner.describe_delegation_tokens().await.unwrap().remove(0);
        owner.expire_delegation_token(&token.hmac, None).await.unwrap();
        for hash in ScramHash::ALL {
            self.admin.delete_scram_password(user, hash).await.unwrap();
        }
        for deleted in
            self.admin.delete_acls(acls(user).iter().map(AclFilter::from).collect()).await
        {
            assert_eq!(deleted.unwrap().len(), 1);
        }
        self.admin.alter_quotas(&entity(user), &[(QUOTA.0, None)]).await.unwrap();
    }

    /// Asserts that exactly these users exist, and that each of their logins has the user's permissions.
    async fn check(&self, users: &[&str]) {
        let hashes = BTreeMap::from(ScramHash::ALL.map(|hash| (hash, i32::from(ITERATIONS))));
        assert_eq!(
            self.admin.describe_scram_users().await.unwrap(),
            BTreeMap::from_iter(users.iter().map(|&user| (user.to_owned(), hashes.clone())))
        );
        assert_eq!(
            BTreeSet::from_iter(self.admin.describe_acls(AclFilter::default()).await.unwrap()),
            BTreeSet::from_iter(users.iter().copied().flat_map(acls))
        );
        let quota = BTreeMap::from([(QUOTA.0.to_owned(), QUOTA.1)]);
        assert_eq!(
            self.admin.describe_quotas(&QuotaEntity::default()).await.unwrap(),
            BTreeMap::from_iter(users.iter().map(|user| (entity(user), quota.clone())))
        );
        for user in users {
            let tokens = self.client(user).describe_delegation_tokens().await.unwrap();
            let [token] = &tokens[..] else { panic!("{user} has {tokens:?}") };
            assert_eq!(token.renewers, [Principal::user("renewer")]);
            assert_eq!(token.expires_ms.abs_diff(token.issued_ms), CENTURY_MS);
            for login in self.logins(user) {
                let producer = Producer::from_properties(login).unwrap();
                let send =
                    async |topic: &str| producer.send(Record::to(topic).value("x")).await?.await;
                send(&format!("{user}-orders")).await.unwrap();
                let denied = send(&format!("{user}-archive")).await.unwrap_err();
                assert_eq!(denied.error_code(), Some(ErrorCode::TopicAuthorizationFailed));
            }
        }
    }

    async fn assert_refuses(&self, user: &str) {
        for login in self.logins(user) {
            let error =
                AdminClient::from_properties(login).unwrap().list_topics().await.unwrap_err();
            assert!(matches!(&error, AdminError::Call(it) if it.is_authentication()), "{error}");
        }
    }

    fn client(&self, user: &str) -> AdminClient {
        AdminClient::from_properties(self.login("SCRAM-SHA-256", jaas(user))).unwrap()
    }

    fn logins(&self, user: &str) -> [Vec<(&'static str, String)>; 3] {
        let token = std::fs::read_to_string(self.platform.path(user)).unwrap();
        [
            self.login("SCRAM-SHA-256", jaas(user)),
            self.login("SCRAM-SHA-512", jaas(user)),
            self.login("SCRAM-SHA-256", token),
        ]
    }

    fn login(&self, mechanism: &str, jaas: String) -> Vec<(&'static str, String)> {
        vec![
            ("bootstrap.servers", self.sasl_address.clone()),
            ("security.protocol", "SASL_PLAINTEXT".to_owned()),
            ("sasl.mechanism", mechanism.to_owned()),
            ("sasl.jaas.config", jaas),
        ]
    }
}

fn password(user: &str) -> String {
    format!("{user}-secret")
}

fn jaas(user: &str) -> String {
    let module = "org.apache.kafka.common.security.scram.ScramLoginModule";
    format!(r#"{module} required username="{user}" password="{}";"#, password(user))
}

fn acls(user: &str) -> Vec<Acl> {
    let (principal, archive) = (format!("User:{user}"), format!("{user}-archive"));
    let allow =
        Acl::allow(&principal, Operation::All, Resource::prefixed(ResourceType::Topic, user));
    let deny =
        Acl::deny(&principal, Operation::All, Resource::literal(ResourceType::Topic, &archive));
    vec![allow.unwrap(), deny.unwrap().at_host([127, 0, 0, 1].into())]
}

fn entity(user: &str) -> QuotaEntity {
    QuotaEntity::default().user(Some(user)).client_id(None)
}

fn snapshot_has(platform: &Platform, text: &str) -> bool {
    let files = std::fs::read_dir(platform.path("data/__cluster_metadata-0")).unwrap();
    files
        .map(|file| file.unwrap().path())
        .filter(|path| path.extension().is_some_and(|it| it == "checkpoint"))
        .filter_map(|path| std::fs::read(path).ok())
        .any(|bytes| String::from_utf8_lossy(&bytes).contains(text))
}
