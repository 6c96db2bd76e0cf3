//! Workers behind HTTPS, on a broker with TLS and logins, and without the right to transactions.
#![cfg(test)]

use crate::support::{PATIENCE, broker, put, until_states, worker_settings};
use headwater_broker::testing::{TestBroker, TestSecurity};
use headwater_client::acl::{Acl, AclFilter, Operation, Resource, ResourceType};
use headwater_client::internal::http::Call;
use headwater_client::{AdminClient, Security};
use headwater_connect::{Properties, RunningWorker, StartError, Worker, WorkerConfig, json};
use headwater_harness::wait::until_equal;
use tempfile::TempDir;

const NO_GROUP_DELAY: (&str, &str) = ("group.initial.rebalance.delay.ms", "0");

async fn start(settings: Properties) -> Result<RunningWorker, StartError> {
    Worker::new(WorkerConfig::from_properties(settings).unwrap()).start().await
}

/// A worker that connects as `alice`, and may use the files in `folder`.
fn as_alice(
    broker: &TestBroker,
    security: &TestSecurity,
    folder: &TempDir,
    more: &str,
) -> Properties {
    let lines = format!("file.connectors.allowed.paths={} {more}", folder.path().display());
    let mut settings = worker_settings(broker, &lines);
    settings.extend(security.client_properties("alice"));
    settings
}

/// Copies a file through a topic, with a source and a sink.
async fn copy_a_file(worker: &RunningWorker, folder: &TempDir) {
    let (from, to) = (folder.path().join("in"), folder.path().join("out"));
    std::fs::write(&from, "a\nb\n").unwrap();
    let source = format!(
        "connector.class=FileStreamSource topic=t file={}
         topic.creation.default.partitions=1 topic.creation.default.replication.factor=1",
        from.display()
    );
    put(worker, "in", &source).await;
    let sink = format!("connector.class=FileStreamSink topics=t file={}", to.display());
    put(worker, "out", &sink).await;
    until_equal("a\nb\n", async || std::fs::read_to_string(&to).unwrap_or_default()).await;
    until_states(worker, "in", "RUNNING RUNNING").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_forwards_over_https_with_its_own_certificate() {
    let (broker, stores) = (broker(), TestSecurity::new().mutual_tls());
    let mut settings =
        worker_settings(&broker, "listeners=https://127.0.0.1:0 ssl.client.auth=required");
    let own = stores.settings().filter(|(name, _)| name.contains("store."));
    settings.extend(own.map(|(name, value)| (format!("listeners.https.{name}"), value.to_owned())));
    let leader = start(settings.clone()).await.unwrap();
    let follower = start(settings).await.unwrap();
    assert!(leader.is_leader() && !follower.is_leader());

    let url = follower.url() + "/connectors/sample/config";
    assert!(url.starts_with("https://"), "{url}");
    let create = async |properties: Vec<(String, String)>| {
        let tls = Security::from_properties(properties).unwrap();
        let config = json!({"connector.class": "headwater.GeneratorConnector", "topic": "t"});
        let (body, tls) = (config.to_string().into_bytes(), Some(&tls));
        Call { method: "PUT", body, tls, timeout: PATIENCE, ..Call::get(&url) }.send().await
    };
    let mut properties = stores.client_properties("alice");
    let created = create(properties.clone()).await.unwrap();
    assert_eq!(created.status, 201, "{}", String::from_utf8_lossy(&created.body));
    properties.retain(|(name, _)| name == "security.protocol" || name == "ssl.ca.pem");
    assert!(create(properties).await.is_err(), "a caller needs a certificate");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_worker_and_its_tasks_log_in_over_tls() {
    let (security, folder) =
        (TestSecurity::new().tls().user("alice", "hunter2"), TempDir::new().unwrap());
    let broker = TestBroker::start_with(security.settings().chain([NO_GROUP_DELAY]));
    let settings = as_alice(&broker, &security, &folder, "exactly.once.source.support=enabled");
    assert_eq!(settings["security.protocol"], "SASL_SSL");

    let mut wrong = settings.clone();
    wrong.insert("sasl.password".to_owned(), "hunter3".to_owned());
    let refusal = start(wrong).await.unwrap_err();
    assert!(refusal.is_permanent() && !refusal.to_string().contains("hunter"), "{refusal}");

    copy_a_file(&start(settings).await.unwrap(), &folder).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn without_the_right_to_transactions_only_exactly_once_is_refused() {
    let (security, folder) = (TestSecurity::new().user("alice", "a"), TempDir::new().unwrap());
    let authorizer =
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
    let broker = TestBroker::start_with(security.settings().chain([NO_GROUP_DELAY, authorizer]));
    let mut properties = security.client_properties("broker");
    properties.push(("bootstrap.servers".to_owned(), broker.bootstrap().to_owned()));
    let admin = AdminClient::from_properties(properties).unwrap();
    let acls = [
        (Operation::All, Resource::literal(ResourceType::Topic, "*")),
        (Operation::All, Resource::literal(ResourceType::Group, "*")),
        (Operation::Describe, Resource::CLUSTER),
        (Operation::AlterConfigs, Resource::CLUSTER),
    ];
    // The worker is Alice, and its callers have no login.
    let acls = acls.map(|(operation, resource)| Acl::allow("User:*", operation, resource).unwrap());
    assert!(admin.create_acls(acls.into()).await.iter().all(Result::is_ok));
    until_equal(4, async || admin.describe_acls(AclFilter::default()).await.unwrap().len()).await;

    let worker = start(as_alice(&broker, &security, &folder, "")).await.unwrap();
    copy_a_file(&worker, &folder).await;
    worker.shutdown().await;

    let strict = as_alice(&broker, &security, &folder, "exactly.once.source.support=enabled");
    // The worker may learn of the refusal before or after it has started.
    let refusal = match start(strict).await {
        Ok(worker) => tokio::time::timeout(PATIENCE, worker.failed()).await.unwrap(),
        Err(refusal) => refusal,
    };
    let text = refusal.to_string();
    assert!(
        refusal.is_permanent() && text.contains("exactly.once") && text.contains("grant"),
        "{text}"
    );
}
