//! Tests that a cut-over loses no group config and no protection.

use crate::mirror::support::{CheckResult, MIRROR, Pair, Settings, Side, same, start, start_with};
use headwater_client::admin::{
    AlterConfigs, ConfigChange, ConfigOperation, ConfigResource, ConfigResourceKind, ConfigSource,
    DescribeConfigs,
};
use headwater_operations::mirror::{self, Finding};
use headwater_protocol::extension::mirror::finding;

const AUTHORIZER: (&str, &str) =
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
const SUPER_USERS: (&str, &str) = ("super.users", "User:ANONYMOUS");

fn workers() -> ConfigResource {
    ConfigResource { kind: ConfigResourceKind::Group, name: "workers".to_owned() }
}

async fn alter(side: &Side, name: &str, value: Option<&str>) {
    let operation = value.map_or(ConfigOperation::Delete, |it| ConfigOperation::Set(it.to_owned()));
    let resources = [(workers(), vec![ConfigChange { name: name.to_owned(), operation }])].into();
    let call = AlterConfigs { resources, validate_only: false };
    side.admin.alter_configs(call).await.into_values().next().unwrap().unwrap();
}

async fn configs(side: &Side) -> CheckResult<String> {
    let call = DescribeConfigs { resources: [(workers(), None)].into(), ..Default::default() };
    let entries = side.admin.describe_configs(call).await.into_values().next().unwrap()?;
    let own = entries.into_iter().filter(|entry| entry.source == ConfigSource::DynamicGroup);
    let mut own: Vec<_> = own.map(|it| format!("{}={}", it.name, it.value.unwrap())).collect();
    own.sort();
    Ok(own.join(" "))
}

async fn dry_run(pair: &Pair) -> Vec<Finding> {
    mirror::check(&pair.target.admin, MIRROR, &pair.source.with(&[])).await.unwrap().findings
}

/// Asserts that the dry run and the cut-over both have a blocker with `text`.
async fn assert_blocked(pair: &Pair, text: &str) {
    let names = |one: &Finding| one.is_blocker && one.message.contains(text);
    let findings = dry_run(pair).await;
    assert!(findings.iter().any(names), "{findings:#?}");
    pair.mirror_topic("jobs", 1).await;
    let stop = pair.try_stop(|options| options.timeout = Some(std::time::Duration::ZERO)).await;
    assert!(!stop.is_complete);
    pair.until("the blocker", async || {
        let report = pair.describe().await?;
        let mut all = report.findings.iter();
        same(all.any(|one| names(one) && one.kind == finding::DIFFERENCE), true)
    })
    .await;
}

#[tokio::test]
async fn group_configs_follow_the_source_and_local_ones_stay() {
    let (_source, _target, pair) = start();
    alter(&pair.source, "share.isolation.level", Some("read_committed")).await;
    alter(&pair.source, "share.delivery.count.limit", Some("3")).await;
    alter(&pair.target, "share.auto.offset.reset", Some("earliest")).await;
    pair.mirror_topic("jobs", 1).await;
    let all = "share.auto.offset.reset=earliest share.delivery.count.limit=3 \
               share.isolation.level=read_committed";
    pair.until("the configs", async || same(&*configs(&pair.target).await?, all)).await;

    alter(&pair.source, "share.isolation.level", None).await;
    alter(&pair.source, "share.delivery.count.limit", Some("4")).await;
    pair.stop().await;
    let left = "share.auto.offset.reset=earliest share.delivery.count.limit=4";
    assert_eq!(configs(&pair.target).await.unwrap(), left);
}

#[tokio::test]
async fn a_group_config_that_this_cluster_refuses_blocks_the_cut_over() {
    let bound = ("group.share.max.delivery.count.limit", "20");
    let (_source, _target, pair) = start_with(&[bound], &[]);
    alter(&pair.source, "share.delivery.count.limit", Some("20")).await;
    let notes = format!("{:?}", dry_run(&pair).await);
    assert!(notes.contains("differ here: group.share.max.delivery.count.limit=20"), "{notes}");
    assert_blocked(&pair, "Group 'workers' cannot have share.delivery.count.limit=20").await;
}

#[tokio::test]
async fn a_cluster_that_would_let_more_users_in_blocks_the_cut_over() {
    let open = [AUTHORIZER, SUPER_USERS, ("allow.everyone.if.no.acl.found", "true")];
    let targets: [(Settings<'_>, _); 2] =
        [(&[], "enforces none"), (&open, "is false at the source, and true here")];
    for (target, text) in targets {
        let (_source, _target, pair) = start_with(&[AUTHORIZER, SUPER_USERS], target);
        assert_blocked(&pair, text).await;
    }
}
