//! Tests that a mirror copies configs, group offsets, ACLs and quotas from the source.

use crate::mirror::support::{MIRROR, Pair, same, start, start_with};
use headwater_broker::testing::TestBroker;
use headwater_client::acl::{Acl, AclFilter, Operation, Resource, ResourceType};
use headwater_client::admin::{CommittedOffset, ConfigOperation, QuotaEntity, ScramHash};
use headwater_operations::mirror::{self, State};
use headwater_producer::Record;
use headwater_protocol::extension::mirror::finding;
use std::collections::BTreeSet;
use std::time::Duration;

const AUTHORIZER: [(&str, &str); 2] = [
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
    ("super.users", "User:ANONYMOUS"),
];

fn orders() -> Resource<'static> {
    Resource::literal(ResourceType::Topic, "orders")
}

#[tokio::test]
async fn effective_configs_are_copied_except_for_replication_configs() {
    let (_source, _target, pair) = start_with(&[("log.retention.ms", "-1")], &[]);
    let (size, minimum) = ("max.message.bytes", "min.insync.replicas");
    pair.target.create_topic("local", 1, &[]).await;
    pair.source.create_topic("orders", 1, &[(size, "5000"), (minimum, "7")]).await;
    pair.create(&[]).await;
    let copied = async |name: &str| pair.target.config("orders", name).await;
    let default = async |name: &str| pair.target.config("local", name).await;

    pair.until("the copy", async || copied(size).await).await;
    assert_eq!(copied(size).await.unwrap(), "5000");
    assert_eq!(copied("retention.ms").await.unwrap(), "-1");
    assert_eq!(copied(minimum).await.unwrap(), default(minimum).await.unwrap());

    pair.source.alter_config("orders", size, ConfigOperation::Set("6000".to_owned())).await;
    pair.until("the new value", async || same(copied(size).await?.as_str(), "6000")).await;
    pair.source.alter_config("orders", size, ConfigOperation::Delete).await;
    pair.until("the default", async || same(copied(size).await?, default(size).await?)).await;
}

#[tokio::test]
async fn offsets_are_copied_up_to_our_high_watermark() {
    let (_source, _target, pair) = start();
    pair.mirror_topic("orders", 5).await;
    let within = CommittedOffset { metadata: "note".to_owned(), ..CommittedOffset::new(3) };
    pair.source.commit("within", "orders", within.clone()).await;
    pair.source.commit("beyond", "orders", CommittedOffset::new(7)).await;
    let committed = async |group: &str| pair.target.committed(group, "orders").await;

    pair.until("the offset", async || same(&committed("within").await?, &within)).await;
    pair.until("the limited offset", async || same(committed("beyond").await?.offset, 5)).await;
    pair.source.write("orders", 5..9).await;
    pair.until("the whole offset", async || same(committed("beyond").await?.offset, 7)).await;
}

#[tokio::test]
async fn a_group_that_has_had_members_here_keeps_its_offsets() {
    let (_source, _target, pair) = start();
    pair.mirror_topic("orders", 3).await;
    let mut member = pair.target.member("billing", "orders");
    for _ in 0..3 {
        pair.must("a record", member.poll_one()).await;
    }
    member.commit().await.unwrap();
    member.close().await.unwrap();

    pair.source.commit("billing", "orders", CommittedOffset::new(1)).await;
    let found = pair.until_finding(finding::LOCAL_GROUP).await;
    assert_eq!((found.subject.as_str(), found.is_blocker), ("billing", false));
    pair.stop().await;
    assert_eq!(pair.target.committed("billing", "orders").await.unwrap().offset, 3);
}

#[tokio::test]
async fn internal_topics_are_not_copied_and_missing_users_are_listed() {
    let (_source, _target, pair) = start();
    pair.source.create_topic("orders", 1, &[]).await;
    pair.source.commit("billing", "orders", CommittedOffset::new(0)).await;
    let mut producer = pair.source.transactional().await;
    let transaction = producer.begin();
    transaction.send(Record::to("orders").value("order")).await.unwrap().await.unwrap();
    transaction.commit().await.unwrap();
    pair.source.admin.set_scram_password("alice", ScramHash::Sha256, "secret", 4096).await.unwrap();

    pair.create(&[]).await;
    let found = pair.until_finding(finding::MISSING_USER).await;
    assert!(format!("{found:?}").contains("alice") && !found.is_blocker, "{found:?}");
    pair.until_copied("orders").await;
    let topics = pair.describe().await.unwrap().topics;
    assert_eq!(topics.iter().map(|one| one.name.as_str()).collect::<Vec<_>>(), ["orders"]);
}

#[tokio::test]
async fn copied_acls_follow_the_source_but_local_acls_and_the_fence_do_not() {
    let (_source, _target, pair) = start_with(&AUTHORIZER, &AUTHORIZER);
    let (source, target) = (&pair.source.admin, &pair.target.admin);
    let [copied, local] =
        ["User:alice", "User:bob"].map(|user| Acl::allow(user, Operation::Read, orders()).unwrap());
    source.create_acls(vec![copied.clone()]).await.remove(0).unwrap();
    target.create_acls(vec![local.clone()]).await.remove(0).unwrap();
    pair.mirror_topic("orders", 1).await;
    let ours = async || target.describe_acls(AclFilter::default()).await;

    pair.until("the ACL", async || same(ours().await?.contains(&copied), true)).await;
    source.delete_acls(vec![AclFilter::from(&copied)]).await.remove(0).unwrap();
    pair.until("its deletion", async || same(ours().await?, vec![local.clone()])).await;

    source.create_acls(vec![copied.clone()]).await.remove(0).unwrap();
    pair.stop_with(|options| options.fences_source = true).await;
    let fence = Acl::deny("User:*", Operation::Write, orders()).unwrap();
    let theirs = source.describe_acls(AclFilter::default()).await.unwrap();
    assert_eq!(BTreeSet::from_iter(theirs), BTreeSet::from([copied.clone(), fence]));
    assert_eq!(BTreeSet::from_iter(ours().await.unwrap()), BTreeSet::from([copied, local]));
}

#[tokio::test]
async fn hosts_that_the_source_matches_are_copied_as_they_are() {
    let (_source, _target, pair) = start_with(&AUTHORIZER, &AUTHORIZER);
    let acl = Acl::allow("User:alice", Operation::Read, orders()).unwrap();
    let acls = ["10.0.0.1/8", "2001:db8::/32", "::1"].map(|host| acl.with_host(host).unwrap());
    assert!(pair.source.admin.create_acls(acls.to_vec()).await.iter().all(Result::is_ok));
    pair.mirror_topic("orders", 1).await;
    pair.stop().await;
    assert_eq!(pair.target.admin.describe_acls(AclFilter::default()).await.unwrap(), acls);
}

#[tokio::test]
async fn the_sources_own_denial_of_writes_is_copied_unless_the_topic_has_stopped() {
    let (_source, _target, pair) = start_with(&AUTHORIZER, &AUTHORIZER);
    let (source, target) = (&pair.source.admin, &pair.target.admin);
    let [early, late] = ["orders", "payments"].map(|name| {
        Acl::deny("User:*", Operation::Write, Resource::literal(ResourceType::Topic, name)).unwrap()
    });
    source.create_acls(vec![early.clone()]).await.remove(0).unwrap();
    pair.source.create_topic("payments", 1, &[]).await;
    pair.mirror_topic("orders", 1).await;
    let found = pair.until_finding(finding::PERMISSION).await;
    assert_eq!((found.subject.as_str(), found.is_blocker), ("orders", false));
    pair.until_state("payments", State::Mirroring).await;
    pair.stop_with(|options| options.topics = vec!["orders".to_owned(), "payments".to_owned()])
        .await;

    source.create_acls(vec![late]).await.remove(0).unwrap();
    pair.until("the finding", async || {
        let findings = pair.describe().await?.findings;
        same(
            findings
                .iter()
                .any(|one| one.kind == finding::UNSUPPORTED && one.subject == "payments"),
            true,
        )
    })
    .await;
    assert_eq!(target.describe_acls(AclFilter::default()).await.unwrap(), [early]);
}

#[tokio::test]
async fn a_fence_is_never_the_first_acl_and_is_removed_when_the_cut_over_is_cancelled() {
    let (_source, _target, pair) = start_with(&AUTHORIZER, &AUTHORIZER);
    pair.mirror_topic("orders", 1).await;
    // An open transaction keeps the cut-over from finishing.
    let mut producer = pair.source.transactional().await;
    let transaction = producer.begin();
    transaction.send(Record::to("orders").value("open")).await.unwrap().await.unwrap();
    let source = &pair.source.admin;
    let theirs = async || source.describe_acls(AclFilter::default()).await;

    pair.try_stop(|options| {
        options.fences_source = true;
        options.timeout = Some(Duration::ZERO);
    })
    .await;
    let found = pair.until_finding(finding::PERMISSION).await;
    assert_eq!((found.subject.as_str(), found.is_blocker), ("orders", true));
    assert!(theirs().await.unwrap().is_empty());

    let open = Acl::allow("User:*", Operation::All, orders()).unwrap();
    let fence = Acl::deny("User:*", Operation::Write, orders()).unwrap();
    source.create_acls(vec![open.clone()]).await.remove(0).unwrap();
    pair.until("the fence", async || same(theirs().await?.contains(&fence), true)).await;
    mirror::resume(&pair.target.admin, MIRROR, &[]).await.unwrap();
    pair.until("its removal", async || same(theirs().await?, vec![open.clone()])).await;
    transaction.commit().await.unwrap();
}

#[tokio::test]
async fn a_failback_reports_the_old_fence_and_a_copied_one() {
    const KIND: &str = "denied-writes";
    let (source, target, pair) = start_with(&AUTHORIZER, &AUTHORIZER);
    let open = Acl::allow("User:*", Operation::All, orders()).unwrap();
    pair.source.admin.create_acls(vec![open]).await.remove(0).unwrap();
    pair.mirror_topic("orders", 1).await;
    pair.stop_with(|options| options.fences_source = true).await;

    let back = Pair::new(target.bootstrap(), source.bootstrap());
    back.create(&[("mirror.reverse", "true")]).await;
    let found = back.until_finding(KIND).await;
    let command = "`headwater acl remove 'User:*' write topic 'orders' --deny`";
    assert!(found.message.contains(command) && !found.is_blocker, "{found:?}");

    let unmirrored = Resource::literal(ResourceType::Topic, "other");
    let fence = Acl::deny("User:*", Operation::Write, unmirrored).unwrap();
    back.source.admin.create_acls(vec![fence]).await.remove(0).unwrap();
    back.until("both findings", async || {
        same(back.describe().await?.findings.iter().filter(|one| one.kind == KIND).count(), 2)
    })
    .await;
    let findings = back.stop().await.findings;
    let denied = findings.iter().filter(|one| one.kind == KIND).map(|one| one.subject.as_str());
    assert_eq!(denied.collect::<Vec<_>>(), ["orders", "other"]);
}

#[tokio::test]
async fn copied_quotas_follow_the_source_but_local_quotas_do_not() {
    const RATE: &str = "producer_byte_rate";
    let (_source, _target, pair) = start();
    let (source, target) = (&pair.source.admin, &pair.target.admin);
    let [copied, local] = ["alice", "bob"].map(|user| QuotaEntity::default().user(Some(user)));
    target.alter_quotas(&local, &[(RATE, Some(500.0))]).await.unwrap();
    pair.create(&[]).await;
    let rate = async |entity: &QuotaEntity| {
        let found = target.describe_quotas(entity).await;
        found.map(|all| all.get(entity).and_then(|quotas| quotas.get(RATE).copied()))
    };

    for wanted in [Some(1000.0), Some(2000.0), None] {
        source.alter_quotas(&copied, &[(RATE, wanted)]).await.unwrap();
        pair.until("the quota", async || same(rate(&copied).await?, wanted)).await;
    }
    assert_eq!(rate(&local).await.unwrap(), Some(500.0));
}

#[tokio::test]
async fn a_dry_run_reports_a_conflict_and_changes_nothing() {
    let (_source, _target, pair) = start();
    pair.source.create_topic("orders", 1, &[]).await;
    pair.source.create_topic("payments", 1, &[]).await;
    pair.target.create_topic("orders", 1, &[]).await;
    let admin = &pair.target.admin;

    let report = mirror::check(admin, MIRROR, &pair.source.with(&[])).await.unwrap();
    let conflicts = report.findings.iter().filter(|one| one.kind == finding::CONFLICT);
    let conflicts: Vec<_> = conflicts.map(|one| one.subject.as_str()).collect();
    assert_eq!(conflicts, ["orders"], "{report:#?}");
    assert_eq!(report.source_cluster_id, "source");
    assert!(mirror::list(admin).await.unwrap().is_empty());
    pair.target.topic("payments").await.unwrap_err();
}

/// A source whose topic `orders` has three records and can be fenced. No mirror is created yet.
pub async fn start_with_fences() -> (TestBroker, TestBroker, Pair) {
    let (source, target, pair) = start_with(&AUTHORIZER, &AUTHORIZER);
    pair.source.create_topic("orders", 1, &[]).await;
    pair.source.write("orders", 0..3).await;
    let open = Acl::allow("User:*", Operation::All, orders()).unwrap();
    pair.source.admin.create_acls(vec![open]).await.remove(0).unwrap();
    (source, target, pair)
}

#[tokio::test]
async fn a_standby_that_starts_within_a_cut_over_does_not_fence_the_source_again() {
    let (_source, mut target, pair) = start_with_fences().await;
    pair.create(&[]).await;
    pair.until_copied("orders").await;
    let (mut member, source) = (pair.source.member("billing", "orders"), &pair.source.admin);
    pair.must("a record", member.poll_one()).await;
    pair.try_stop(|options| {
        (options.fences_source, options.timeout) = (true, Some(Duration::ZERO))
    })
    .await;
    let fence = Acl::deny("User:*", Operation::Write, orders()).unwrap();
    let fences = async || source.describe_acls(AclFilter::from(&fence)).await;
    pair.until("the fence", async || same(fences().await?.len(), 1)).await;

    // The target now stands for a backup of a standby that has called its cut-over off since.
    target.stop();
    source.delete_acls(vec![AclFilter::from(&fence)]).await.remove(0).unwrap();
    member.close().await.unwrap();
    target.restart();
    pair.until("the refusal", async || {
        let mut findings = pair.describe().await?.findings.into_iter();
        Ok(findings.find(|one| one.message.contains("from a backup")).ok_or("there is none")?)
    })
    .await;
    assert_eq!(fences().await.unwrap(), []);

    mirror::resume(&pair.target.admin, MIRROR, &[]).await.unwrap();
    pair.until("the end of the refusal", async || {
        same(pair.describe().await?.findings.iter().any(|one| one.is_blocker), false)
    })
    .await;
    pair.stop_with(|options| options.fences_source = true).await;
    assert_eq!(fences().await.unwrap().len(), 1);
}

#[tokio::test]
async fn a_copy_of_the_source_that_advertises_the_original_is_refused() {
    let (source, _target, pair) = start();
    let advertised = format!("PLAINTEXT://{}", source.bootstrap());
    let mut copy = crate::mirror::support::broker("source", &[]);
    let settings = [("bootstrap.servers".to_owned(), copy.bootstrap().to_owned())].into();
    mirror::check(&pair.target.admin, MIRROR, &settings).await.unwrap();
    copy.stop();
    copy.set("advertised.listeners", &advertised);
    copy.restart();
    let error = mirror::create(&pair.target.admin, MIRROR, &settings).await.unwrap_err();
    assert!(error.to_string().contains("a cluster and its copy"), "{error}");
}

#[tokio::test]
async fn a_source_may_move_to_a_listener_that_advertises_another_one() {
    let (mut source, _target, pair) = start();
    pair.mirror_topic("orders", 2).await;
    // A stopped broker keeps its port reserved.
    let mut spare = crate::mirror::support::broker("spare", &[]);
    spare.stop();
    let (first, second) = (source.bootstrap().to_owned(), spare.bootstrap());
    let by_name = second.replace("127.0.0.1", "localhost");
    source.set("listeners", &format!("PLAINTEXT://{first},OTHER://{second}"));
    source.set("advertised.listeners", &format!("PLAINTEXT://{second},OTHER://{by_name}"));
    source.set("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,OTHER:PLAINTEXT");
    source.restart();

    mirror::check(&pair.target.admin, "second", &pair.source.with(&[])).await.unwrap();
    pair.source.write("orders", 2..4).await;
    pair.until_copied("orders").await;
    pair.stop().await;
}
