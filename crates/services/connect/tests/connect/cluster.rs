//! Workers share tasks, take over from each other, and follow a connector's life.

use crate::support::{Probe, ask, broker, call, properties, put, until_states, worker};
use headwater_connect::{Json, json};
use headwater_consumer::internal::membership::{
    Assignor, Bytes, Candidate, GroupOptions, Membership,
};
use headwater_harness::wait::until_equal;
use headwater_registry_client::{Deleted, RegistryClient};
use headwater_state_topic::Connect;

const FOUR: &str = "connector.class=Probe tasks.max=4";
const ALL_RUNNING: &str = "RUNNING RUNNING RUNNING RUNNING RUNNING";

#[tokio::test(flavor = "multi_thread")]
async fn only_the_tasks_that_move_stop_and_a_clean_stop_hands_over_at_once() {
    let (broker, probe) = (broker(), Probe::default());
    let patient = "scheduled.rebalance.max.delay.ms=3600000";
    let a = probe.start('a', &broker, patient).await;
    put(&a, "p", FOUR).await;
    probe.until_on("aaaa").await;
    let b = probe.start('b', &broker, patient).await;
    probe.until_on("aabb").await;
    until_states(&b, "p", ALL_RUNNING).await;
    assert_eq!(probe.starts(), 6);
    let detailed = async || {
        let tasks = ask(&b, "GET /connectors/p/status").await["tasks"].take();
        (0..4).filter(|task| tasks[task]["details"]["records"] == 0).count()
    };
    until_equal(4, detailed).await;

    assert!(a.is_leader() && !b.is_leader());
    a.shutdown().await;
    probe.until_on("bbbb").await;
    until_states(&b, "p", ALL_RUNNING).await;
    assert_eq!(probe.starts(), 8);
    assert!(!probe.seen.lock().has_overlapped);
    b.shutdown().await;
    probe.until_on("").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_tasks_of_a_vanished_leader_move_after_the_delay() {
    let (broker, probe) = (broker(), Probe::default());
    let settings = "scheduled.rebalance.max.delay.ms=500 exactly.once.source.support=enabled";
    let a = probe.start('a', &broker, settings).await;
    let b = probe.start('b', &broker, settings).await;
    put(&b, "p", FOUR).await;
    probe.until_on("aabb").await;
    let began = std::time::Instant::now();
    drop(a);
    probe.until_on("bbbb").await;
    assert!(began.elapsed().as_millis() >= 500);
    until_states(&b, "p", ALL_RUNNING).await;
    put(&b, "p", "connector.class=Probe mark=new").await;
    probe.until_on("b").await;
    until_states(&b, "p", "RUNNING RUNNING").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_worker_that_loses_its_group_stops_its_tasks() {
    let (broker, probe) = (broker(), Probe::default());
    let a = probe.start('a', &broker, "session.timeout.ms=3000").await;
    put(&a, "p", FOUR).await;
    probe.until_on("aaaa").await;
    broker.pause();
    probe.until_on("").await;
    broker.resume();
    probe.until_on("aaaa").await;
    until_states(&a, "p", ALL_RUNNING).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_connector_is_changed_paused_restarted_stopped_and_deleted_on_two_workers() {
    let (broker, probe) = (broker(), Probe::default());
    let (a, b) = (probe.start('a', &broker, "").await, probe.start('b', &broker, "").await);
    put(&b, "p", FOUR).await;
    probe.until_on("aabb").await;

    probe.seen.lock().failing = Some(1);
    put(&b, "p", "connector.class=Probe tasks.max=2 mark=new").await;
    until_states(&b, "p", "RUNNING RUNNING FAILED").await;
    until_equal(6, async || probe.starts()).await;
    probe.seen.lock().failing = None;
    ask(&b, "POST /connectors/p/restart?includeTasks=true&onlyFailed=true").await;
    probe.until_on("ab").await;
    assert_eq!(probe.starts(), 7);
    for task in 0..2 {
        ask(&b, &format!("POST /connectors/p/tasks/{task}/restart")).await;
        until_equal(8 + task, async || probe.starts()).await;
    }

    ask(&b, "PUT /connectors/p/pause").await;
    until_states(&a, "p", "PAUSED PAUSED PAUSED").await;
    ask(&b, "PUT /connectors/p/stop").await;
    until_states(&a, "p", "STOPPED").await;
    probe.until_on("").await;
    ask(&b, "PUT /connectors/p/resume").await;
    until_states(&a, "p", "RUNNING RUNNING RUNNING").await;
    probe.until_on("ab").await;

    ask(&b, "DELETE /connectors/p").await;
    probe.until_on("").await;
    assert_eq!(call(&a, "GET /connectors/p/status", Json::Null).await.0, 404);
    assert!(!probe.seen.lock().has_overlapped);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_worker_goes_on_from_the_topics_with_references_unresolved() {
    let (broker, probe, folder) = (broker(), Probe::default(), tempfile::tempdir().unwrap());
    let file = folder.path().join("secrets.properties");
    let settings = "config.providers=file \
        config.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider";
    let reference = format!("${{file:{}:mark}}", file.display());
    std::fs::write(&file, "mark=first").unwrap();
    let a = probe.start('a', &broker, settings).await;
    put(&a, "p", &format!("connector.class=Probe mark={reference}")).await;
    probe.until_on("a").await;
    a.shutdown().await;

    std::fs::write(&file, "mark=second").unwrap();
    let b = probe.start('b', &broker, settings).await;
    probe.until_on("b").await;
    assert_eq!(probe.seen.lock().running[0].2, "second");
    assert_eq!(ask(&b, "GET /connectors/p/tasks").await[0]["config"]["mark"], json!(reference));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standalone_worker_runs_the_connectors_that_it_is_given() {
    let (broker, probe, folder) = (broker(), Probe::default(), tempfile::tempdir().unwrap());
    let settings =
        format!("offset.storage.file.filename={}", folder.path().join("offsets").display());
    let start = |config| {
        worker(&broker, &settings).with(probe.clone()).connector(properties(config)).start()
    };
    let refusal = start("name=p connector.class=Missing").await.unwrap_err();
    assert!(refusal.is_permanent() && refusal.to_string().contains("Probe"), "{refusal}");

    let alone = start("name=p connector.class=Probe tasks.max=4").await.unwrap();
    until_states(&alone, "p", ALL_RUNNING).await;
    put(&alone, "p", "connector.class=Probe mark=new").await;
    until_equal(["new"], async || {
        probe.seen.lock().running.iter().map(|it| it.2.clone()).collect::<Vec<_>>()
    })
    .await;
    assert!(!probe.seen.lock().has_overlapped);
    alone.shutdown().await;
    probe.until_on("").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_default_session_grows_if_the_brokers_demand_it() {
    let broker = headwater_broker::testing::TestBroker::start_with([
        ("group.initial.rebalance.delay.ms", "0"),
        ("group.min.session.timeout.ms", "8000"),
    ]);
    let refusal = worker(&broker, "session.timeout.ms=6000").start().await.unwrap_err();
    assert!(refusal.is_permanent(), "{refusal}");
    let with_default = worker(&broker, "session.timeout.ms=").start().await.unwrap();
    until_equal(true, async || with_default.is_leader()).await;
}

/// A member with the protocols of Java's worker.
struct Java;

impl Assignor for Java {
    fn protocols(&mut self) -> Vec<(String, Bytes)> {
        ["sessioned", "compatible", "default"].map(|name| (name.to_owned(), Bytes::new())).into()
    }

    fn assign(&mut self, _: &str, _: &str, _: &[Candidate]) -> Vec<(String, Bytes)> {
        Vec::new()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_with_javas_workers_is_refused() {
    let broker = broker();
    let options =
        GroupOptions::new("connect-cluster", "connect").session_timeout(crate::support::PATIENCE);
    let mut java =
        Membership::join(Connect::new(broker.bootstrap()).unwrap().client(), options, Java);
    java.next().await.unwrap();
    let refusal = worker(&broker, "session.timeout.ms=200").start().await.unwrap_err();
    assert!(
        refusal.is_permanent() && refusal.to_string().contains("Java's Connect workers"),
        "{refusal}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_connector_that_names_the_registry_of_another_node_uses_that_of_its_worker() {
    let (broker, registry) = (broker(), headwater_registry::testing::start().await.unwrap());
    // The socket keeps the port, and does not listen.
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let other = format!("schema.registry.url=http://{}", socket.local_addr().unwrap());
    let login = "basic.auth.user.info=worker:secret";
    worker(&broker, &format!("{other} {login}")).start().await.unwrap().shutdown().await;

    let directory = tempfile::tempdir().unwrap();
    let allowed = format!("file.connectors.allowed.paths={}", directory.path().display());
    let own = format!("schema.registry.url={} {login} {allowed}", registry.url());
    let own = worker(&broker, &own).start().await.unwrap();
    let file = tempfile::NamedTempFile::new_in(&directory).unwrap();
    std::fs::write(file.path(), "a line\n").unwrap();
    let config = format!(
        "connector.class=FileStreamSource topic=t file={} value.converter=AvroConverter value.converter.{other}",
        file.path().display()
    );
    put(&own, "in", &config).await;
    let client = RegistryClient::new(&registry.url()).unwrap();
    until_equal(["t-value"], async || client.subjects("", Deleted::Hidden).await.unwrap()).await;
}
