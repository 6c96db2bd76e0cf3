//! A worker starts on the three topics that the worker of Apache Kafka 4.3.1 has left.

use crate::support::{PATIENCE, Probe, ask, broker, put, until_states, worker};
use headwater_connect::json;
use headwater_harness::wait::until_equal;
use headwater_state_topic::{Connect, Entry, Fencing, State, StateTopic, TopicSpec, WriteError};
use std::collections::BTreeMap;

/// A connector of a class that only Java has.
const FOREIGN: &str = "connector-foreign\t{\"properties\":{\"connector.class\":\"a.Foreign\",\"name\":\"foreign\"}}\n";

#[derive(Default)]
struct Table(BTreeMap<String, String>);

impl State for Table {
    fn apply(&mut self, record: &Entry<'_>) {
        let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
        let key = text(record.key.unwrap_or_default());
        match record.value {
            Some(value) => self.0.insert(key, text(value)),
            None => self.0.remove(&key),
        };
    }
}

/// A line has a key, a tab and a value. A tombstone has only a key.
#[cfg(test)]
async fn restore(bootstrap: &str, spec: TopicSpec, lines: &str) -> StateTopic<Table> {
    let spec = spec.timeout(PATIENCE);
    let topic =
        StateTopic::open(Connect::new(bootstrap).unwrap(), spec, Table::default()).await.unwrap();
    let records = lines.lines().map(|line| match line.split_once('\t') {
        Some((key, value)) => (key.to_owned().into(), Some(value.to_owned().into())),
        None => (line.to_owned().into(), None),
    });
    topic.writer(Fencing::none()).await.unwrap().write(records.collect()).await.unwrap();
    topic
}

#[tokio::test(flavor = "multi_thread")]
async fn without_automatic_creation_a_worker_starts_only_on_its_three_topics() {
    const NAMES: [&str; 3] = ["configs", "offsets", "status"];
    let broker = broker();
    for missing in NAMES {
        let topic = |name: &str| TopicSpec::new(format!("no-{missing}-{name}"));
        for name in NAMES.into_iter().filter(|name| *name != missing) {
            restore(broker.bootstrap(), topic(name), "").await;
        }
        let settings =
            format!("internal.topics.automatic.creation.enable=false group.id=no-{missing}");
        let error = worker(&broker, &settings).start().await.err().unwrap().to_string();
        assert!(
            error.contains(&format!("headwater topic create no-{missing}-{missing}")),
            "{error}"
        );
        restore(broker.bootstrap(), topic(missing), "").await;
        worker(&broker, &settings).start().await.unwrap().shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn connectors_go_on_at_their_offsets_and_in_their_states() {
    let (broker, folder) = (broker(), tempfile::tempdir().unwrap());
    let path = folder.path().to_str().unwrap();
    let restore = async |name, partitions, lines: &str| {
        let lines = lines.replace("/data/", &format!("{path}/"));
        restore(broker.bootstrap(), TopicSpec::new(name).partitions(partitions), &lines).await
    };
    let configs =
        restore("connect-configs", 1, &[include_str!("java/configs.tsv"), FOREIGN].concat()).await;
    let statuses = restore("connect-status", 5, include_str!("java/status.tsv")).await;
    restore("connect-offsets", 25, include_str!("java/offsets.tsv")).await;
    // Java's source has read the first three lines.
    std::fs::write(folder.path().join("in.txt"), "one\ntwo\nthree\nfour\n").unwrap();

    let settings =
        format!("file.connectors.allowed.paths={path} exactly.once.source.support=enabled");
    let ours = worker(&broker, &settings).start().await.unwrap();
    for (name, states) in [
        ("source", "RUNNING RUNNING"),
        // Our file sink has one task, whatever tasks.max says.
        ("sink", "RUNNING RUNNING"),
        ("paused", "PAUSED PAUSED"),
        ("stopped", "STOPPED"),
        ("born-stopped", "STOPPED"),
        ("foreign", "FAILED"),
    ] {
        until_states(&ours, name, states).await;
    }
    let trace =
        ask(&ours, "GET /connectors/foreign/status").await["connector"]["trace"].to_string();
    assert!(trace.contains("a.Foreign") && trace.contains("FileStreamSourceConnector"), "{trace}");
    until_equal("four\n", async || {
        std::fs::read_to_string(folder.path().join("sink.txt")).unwrap_or_default()
    })
    .await;
    assert_eq!(
        ask(&ours, "GET /connectors/paused/topics").await,
        json!({"paused": {"topics": ["lines"]}})
    );
    configs.catch_up().await.unwrap();
    assert!(configs.read(|it| it.0["task-sink-0"].contains("headwater.SinkTask")));

    ask(&ours, "DELETE /connectors/sink").await;
    until_equal(0, async || {
        statuses.read(|it| it.0.keys().filter(|key| key.contains("sink")).count())
    })
    .await;
    ours.shutdown().await;
    statuses.catch_up().await.unwrap();
    assert!(statuses.read(|it| it.0["status-task-source-0"].contains("UNASSIGNED")));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_fences_javas_leader_and_recovers_when_it_is_fenced() {
    let (broker, probe) = (broker(), Probe::default());
    let configs = restore(broker.bootstrap(), TopicSpec::new("connect-configs"), FOREIGN).await;
    let ours = probe.start('a', &broker, "").await;
    put(&ours, "first", "connector.class=Probe").await;
    let id = Fencing::transactional_id("connect-cluster-connect-cluster");
    let mut rival = configs.writer(id).await.unwrap();
    put(&ours, "second", "connector.class=Probe").await;
    let late = rival.write(vec![("connector-second".into(), None)]).await;
    assert!(matches!(late, Err(WriteError::Fenced)), "{late:?}");
    probe.until_on("aa").await;
    assert_eq!(probe.starts(), 2);
}
