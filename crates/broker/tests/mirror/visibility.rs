//! Tests that a cut-over is blocked while the source may hide topics or groups from the mirror.

use crate::mirror::support::{MIRROR, Pair, Settings, Side, broker, same};
use headwater_broker::testing::{TestBroker, TestSecurity};
use headwater_client::acl::{Acl, Operation, Resource, ResourceType};
use headwater_operations::mirror::{self, VerifyOptions};
use std::time::Duration;

const AUTHORIZER: (&str, &str) =
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
const USER: &str = "User:mirror";

struct Rig {
    _brokers: [TestBroker; 2],
    /// The source, as its super user.
    owner: Side,
    pair: Pair,
}

impl Rig {
    /// The source has the topics `shop-orders` and `hr-pay`, and the mirror's user may read those with `shop-`.
    async fn start(on_cluster: &[Operation], settings: Settings<'_>) -> Self {
        let security = TestSecurity::new().user("mirror", "correct-horse");
        let source = broker("source", &Vec::from_iter(security.settings().chain([AUTHORIZER])));
        let target = broker("target", &[AUTHORIZER, ("super.users", "User:ANONYMOUS")]);
        let owner = Side::new(source.bootstrap(), security.client_properties("broker"));
        let pair = Pair {
            source: Side::new(source.bootstrap(), security.client_properties("mirror")),
            target: Side::new(target.bootstrap(), Vec::new()),
        };
        let rig = Self { _brokers: [source, target], owner, pair };
        for topic in ["shop-orders", "hr-pay"] {
            rig.owner.create_topic(topic, 1, &[]).await;
        }
        rig.allow(Resource::prefixed(ResourceType::Topic, "shop-")).await;
        for &operation in on_cluster {
            rig.add(Acl::allow(USER, operation, Resource::CLUSTER).unwrap()).await;
        }
        rig.pair.create(settings).await;
        rig.pair.until_ends_match("shop-orders").await;
        rig
    }

    async fn add(&self, acl: Acl) {
        self.owner.admin.create_acls(vec![acl]).await.remove(0).unwrap();
    }

    async fn allow(&self, resource: Resource<'_>) {
        for operation in [Operation::Read, Operation::DescribeConfigs] {
            self.add(Acl::allow(USER, operation, resource).unwrap()).await;
        }
    }

    /// Waits until `verify` has one blocker with each of these texts, and no other.
    async fn until_blockers(&self, texts: &[&str]) {
        let options = VerifyOptions { wait: Some(Duration::ZERO), ..VerifyOptions::default() };
        self.pair
            .until(&format!("the blockers {texts:?}"), async || {
                let admin = &self.pair.target.admin;
                let mut found =
                    mirror::verify(admin, MIRROR, options.clone(), |_, _| {}).await?.findings;
                found.retain(|one| one.is_blocker);
                let has = |text: &&str| found.iter().any(|one| one.message.contains(text));
                same((found.len(), texts.iter().all(has)), (texts.len(), true))
                    .map_err(|_| format!("{found:#?}").into())
            })
            .await;
    }
}

const ON_CLUSTER: [Operation; 2] = [Operation::Describe, Operation::DescribeConfigs];

#[tokio::test]
async fn a_cut_over_waits_until_the_mirror_sees_all_topics() {
    let rig = Rig::start(&ON_CLUSTER, &[]).await;
    rig.until_blockers(&["may not describe all topics at"]).await;
    let report = rig.pair.try_stop(|options| options.timeout = Some(Duration::from_secs(2))).await;
    assert!(!report.is_complete, "{report:#?}");

    let denied = Resource::prefixed(ResourceType::Topic, "hr-");
    let denial = Acl::deny(USER, Operation::Describe, denied).unwrap();
    rig.add(denial.clone()).await;
    rig.allow(Resource::literal(ResourceType::Topic, "*")).await;
    rig.until_blockers(&["all topics that begin with 'hr-'"]).await;

    rig.owner.admin.delete_acls(vec![(&denial).into()]).await.remove(0).unwrap();
    rig.pair.stop().await;
    assert_eq!(rig.pair.target.ends("hr-pay").await.unwrap(), [0]);
    // The names that the mirror asks for are not created.
    assert_eq!(
        rig.owner.admin.list_topics().await.unwrap().iter().filter(|it| !it.internal).count(),
        2
    );
}

#[tokio::test]
async fn a_narrow_user_suffices_for_a_narrow_mirror() {
    let rig = Rig::start(&ON_CLUSTER, &[("topics.include", "shop-.*")]).await;
    rig.until_blockers(&[]).await;
    rig.pair.stop().await;
}

#[tokio::test]
async fn a_user_that_cannot_read_the_acls_needs_lists_of_names() {
    let own = [("mirror.sync.acls", "false"), ("mirror.sync.quotas", "false")];
    for (topics, groups, blockers) in [
        ("shop-.*", "", &["may hide topics", "may hide groups"][..]),
        ("shop-orders,hr-pay", "billing", &["topic 'hr-pay'", "group 'billing'"]),
    ] {
        let lists = [("topics.include", topics), ("groups.include", groups)];
        Rig::start(&[], &[own, lists].concat()).await.until_blockers(blockers).await;
    }
    let lists = [("topics.include", "shop-orders"), ("groups.exclude", ".*")];
    Rig::start(&[], &[own, lists].concat()).await.pair.stop().await;
}
