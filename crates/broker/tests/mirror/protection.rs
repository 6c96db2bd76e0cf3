//! Tests that a copy is as well protected as its source, also after a failback.

use crate::mirror::support::{Pair, same, start, start_with};
use headwater_client::acl::{Acl, AclFilter, Operation, Resource, ResourceType};
use headwater_client::admin::ConfigOperation;
use headwater_protocol::extension::mirror::finding;

#[tokio::test]
async fn a_reverse_mirror_follows_revocations_and_names_the_acls_that_only_we_have() {
    let secured = [
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("super.users", "User:ANONYMOUS"),
    ];
    let (primary, standby, pair) = start_with(&secured, &secured);
    let [early, late] = ["User:early", "User:late"].map(|user| {
        Acl::allow(user, Operation::Read, Resource::literal(ResourceType::Topic, "pay")).unwrap()
    });
    for outcome in pair.source.admin.create_acls(vec![early.clone(), late.clone()]).await {
        outcome.unwrap();
    }
    pair.mirror_topic("pay", 1).await;
    pair.stop().await;
    let back = Pair::new(standby.bootstrap(), primary.bootstrap());
    let revoke = async |acl: &Acl| {
        back.source.admin.delete_acls(vec![AclFilter::from(acl)]).await.remove(0).unwrap();
    };

    revoke(&early).await;
    back.create(&[("mirror.reverse", "true")]).await;
    let found = back.until_finding(finding::DIFFERENCE).await;
    assert!(found.is_blocker && found.message.contains("User:early"), "{found:?}");
    revoke(&late).await;
    back.until("the revocation", async || {
        same(back.target.admin.describe_acls(AclFilter::default()).await?, vec![early.clone()])
    })
    .await;
}

#[tokio::test]
async fn schema_validation_is_copied_and_other_overrides_are_named() {
    const VALIDATION: &str = "confluent.value.schema.validation";
    let (_source, _target, pair) = start();
    pair.source
        .create_topic("orders", 1, &[(VALIDATION, "true"), ("durability", "replicated")])
        .await;
    pair.create(&[]).await;
    let is =
        async |value: &str| same(pair.target.config("orders", VALIDATION).await?.as_str(), value);
    pair.until("the validation", async || is("true").await).await;
    for named in ["durability=replicated", "confluent.schema.registry.url"] {
        pair.until(named, async || {
            same(
                pair.describe().await?.findings.iter().any(|one| one.message.contains(named)),
                true,
            )
        })
        .await;
    }
    pair.source.alter_config("orders", VALIDATION, ConfigOperation::Delete).await;
    pair.until("its end", async || is("false").await).await;
}
