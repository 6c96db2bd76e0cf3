//! Tests mirroring from clusters that require TLS or SASL, and the authorization of requests that manage mirrors.

use crate::mirror::support::{MIRROR, Pair, Side, broker};
use headwater_broker::testing::{TestBroker, TestSecurity};
use headwater_broker::{Broker, ServerConfig};
use headwater_client::ErrorCode;
use headwater_client::acl::{Acl, Operation, Resource, ResourceType};
use headwater_operations::{Error, mirror};

const PASSWORD: &str = "correct-horse";

fn closed(cluster_id: &str, security: &TestSecurity, more: &[(&str, &str)]) -> TestBroker {
    let mut settings: Vec<_> = security.settings().collect();
    settings.extend_from_slice(more);
    broker(cluster_id, &settings)
}

#[tokio::test]
async fn a_source_with_sasl_and_tls_is_copied_and_no_password_is_shown() {
    let security = TestSecurity::new().tls().user("alice", PASSWORD);
    let (source, target) = (closed("source", &security, &[]), broker("target", &[]));
    let pair = Pair {
        source: Side::new(source.bootstrap(), security.client_properties("alice")),
        target: Side::new(target.bootstrap(), Vec::new()),
    };
    let wrong = pair.source.with(&[("sasl.password", "wrong-horse")]);
    let error = mirror::create(&pair.target.admin, MIRROR, &wrong).await.unwrap_err();
    assert!(!format!("{error} {error:?}").contains("wrong-horse"), "{error:?}");

    pair.mirror_topic("orders", 3).await;
    let report = pair.describe().await.unwrap();
    assert_eq!(report.settings["sasl.password"], "[hidden]");
    let all = mirror::list(&pair.target.admin).await.unwrap();
    assert!(!format!("{report:?} {all:?}").contains(PASSWORD), "{report:#?}");
}

#[tokio::test]
async fn a_source_with_mutual_tls_is_copied_and_no_private_key_is_shown() {
    let security = TestSecurity::new().mutual_tls();
    let (source, target) = (closed("source", &security, &[]), broker("target", &[]));
    let pair = Pair {
        source: Side::new(source.bootstrap(), security.client_properties("alice")),
        target: Side::new(target.bootstrap(), Vec::new()),
    };
    pair.mirror_topic("orders", 3).await;
    let report = pair.describe().await.unwrap();
    assert_eq!(report.settings["ssl.key.pem"], "[hidden]");
    // Search for one line of the key, because `Debug` escapes line breaks and the whole key would never match.
    let settings = pair.source.with(&[]);
    let line = settings["ssl.key.pem"].lines().nth(1).unwrap();
    let all = mirror::list(&pair.target.admin).await.unwrap();
    assert!(!format!("{report:?} {all:?}").contains(line), "{report:#?}");
}

#[tokio::test]
async fn a_mirror_uses_only_the_references_and_files_that_the_broker_allows() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("mirror"), PASSWORD).unwrap();
    let path = dir.path().display();
    let listed = format!("dir:{path}:mirror");
    // Configure the broker by hand, because a `TestBroker`'s config providers cannot read files.
    let config = ServerConfig::embedded()
        .files(|path| std::fs::read(path))
        .set("log.dirs", &format!("{path}/logs"))
        .set("config.providers", "dir")
        .set(
            "config.providers.dir.class",
            "org.apache.kafka.common.config.provider.DirectoryConfigProvider",
        )
        .set("mirror.allowed.references", &listed);
    let target = Broker::start(config.build().unwrap()).await.unwrap();
    let security = TestSecurity::new().user("alice", PASSWORD);
    let source = closed("source", &security, &[]);
    let source = Side::new(source.bootstrap(), security.client_properties("alice"));
    let admin = Side::new(&target.bootstrap(), Vec::new()).admin;
    for (name, text, list) in [
        ("sasl.password", format!("${{dir:{path}:other}}"), "mirror.allowed.references"),
        ("ssl.key.location", format!("{path}/mirror"), "mirror.allowed.paths"),
    ] {
        let settings = source.with(&[(name, text.as_str())]);
        let error = mirror::create(&admin, MIRROR, &settings).await.unwrap_err();
        assert!(error.to_string().contains(list), "{error}");
    }
    let reference = format!("${{{listed}}}");
    let settings = source.with(&[("sasl.password", reference.as_str())]);
    mirror::create(&admin, MIRROR, &settings).await.unwrap();
    target.shutdown().await.unwrap();
}

#[tokio::test]
async fn managing_mirrors_needs_alter_on_the_cluster() {
    let security = TestSecurity::new().user("alice", PASSWORD);
    let authorizer =
        [("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")];
    let (source, target) = (broker("source", &[]), closed("target", &security, &authorizer));
    let pair = Pair {
        source: Side::new(source.bootstrap(), Vec::new()),
        target: Side::new(target.bootstrap(), security.client_properties("broker")),
    };
    let alice = Side::new(target.bootstrap(), security.client_properties("alice")).admin;
    let allow = async |operation: Operation| {
        let cluster = Resource::literal(ResourceType::Cluster, "kafka-cluster");
        let acl = Acl::allow("User:alice", operation, cluster).unwrap();
        pair.target.admin.create_acls(vec![acl]).await.remove(0).unwrap();
    };
    let assert_denied = |outcome: Result<(), Error>| match outcome {
        Err(Error::Admin(error)) => {
            assert_eq!(error.error_code(), Some(ErrorCode::ClusterAuthorizationFailed), "{error}");
        }
        other => panic!("access was not denied: {other:?}"),
    };
    allow(Operation::Describe).await;

    let settings = pair.source.with(&[]);
    assert_denied(mirror::check(&alice, MIRROR, &settings).await.map(drop));
    assert_denied(mirror::create(&alice, MIRROR, &settings).await);
    assert!(mirror::list(&pair.target.admin).await.unwrap().is_empty());
    pair.mirror_topic("orders", 1).await;
    assert_denied(mirror::pause(&alice, MIRROR, &[]).await);
    assert_denied(mirror::delete(&alice, MIRROR).await);

    allow(Operation::Alter).await;
    pair.until("the right", async || Ok(mirror::pause(&alice, MIRROR, &[]).await?)).await;
}
