//! Tests the Mirror API. The tests supply the source cluster's responses, which the broker's I/O layer would normally
//! fetch.

use crate::admin::{code, create, text};
use crate::support::{Broker, Options};
use headwater_metadata::command::{Command, CommandError, NewTopic};
use headwater_metadata::extension::{MirrorChange, MirrorState, SourceTopic};
use headwater_node::authorizer::{Authorizer, Operation, Resource, Verdict};
use headwater_node::{
    MirrorDiagnostic, MirrorPosition, MirrorProbe, MirrorProbeResult, MirrorProgress, Outbox,
    RequestContext,
};
use headwater_protocol::extension::mirror::{action, finding, state};
use headwater_protocol::messages::mirror::{MirrorRequest, MirrorResponse, MirrorSetting};
use headwater_security::acl;
use headwater_types::{
    EndOffset, ErrorCode, LeaderEpoch, Offset, PartitionIndex, TopicId, TopicPartition,
};
use parking_lot::Mutex;
use std::sync::Arc;

const SETTINGS: [(&str, &str); 2] =
    [("bootstrap.servers", "old:9092"), ("sasl.password", "s3cret")];

fn request(action: i8, topics: &[&str]) -> MirrorRequest {
    let topics = topics.iter().copied().map(text).collect();
    MirrorRequest { action, name: text("m"), topics, ..Default::default() }
}

fn with_settings(action: i8, settings: &[(&str, &str)]) -> MirrorRequest {
    let setting = |&(name, value): &(&str, &str)| MirrorSetting {
        name: text(name),
        value: text(value),
        ..Default::default()
    };
    MirrorRequest { settings: settings.iter().map(setting).collect(), ..request(action, &[]) }
}

fn error(broker: &mut Broker, request: &MirrorRequest) -> ErrorCode {
    code(broker.request(0, request).error_code)
}

fn source(id: &str) -> MirrorProbeResult {
    MirrorProbeResult { source_cluster_id: id.to_owned(), ..Default::default() }
}

/// Sends a Mirror request, which makes the broker probe the source cluster. Answers that probe with `outcome`.
fn probed(
    broker: &mut Broker,
    request: &MirrorRequest,
    outcome: Result<MirrorProbeResult, CommandError>,
) -> (MirrorProbe, MirrorResponse) {
    broker.send(0, request);
    assert!(broker.response::<MirrorRequest>(0).is_none(), "it waits for the source");
    let (node, mut out) = (Arc::clone(&broker.node), Outbox::new());
    let probe = node.mirror_state().take_probes().pop().expect("a probe");
    node.mirror_state().complete_probe(probe.ticket, outcome, &mut out);
    out.deliver(broker);
    broker.advance_time(0);
    (probe, broker.response::<MirrorRequest>(0).expect("an answer"))
}

/// Creates the mirror `m` with the topics `a` and `b`.
fn mirror(broker: &mut Broker) {
    let (probe, response) =
        probed(broker, &with_settings(action::CREATE, &SETTINGS), Ok(source("old")));
    assert_eq!((probe.is_thorough, code(response.error_code)), (false, ErrorCode::None));
    let topics = ["a", "b"].map(|name| SourceTopic {
        topic: NewTopic {
            name: name.to_owned(),
            partitions: 2,
            replication_factor: 1,
            ..Default::default()
        },
        source_id: TopicId::ZERO,
        epoch: LeaderEpoch(100),
    });
    let change = MirrorChange::AddTopics(topics.into());
    broker.command(Command::Mirror { name: "m".to_owned(), change });
}

/// Returns the mirror's state, followed by the state of each of its topics.
fn states(broker: &mut Broker) -> Vec<i8> {
    let mirror = broker.request(0, &request(action::DESCRIBE, &[])).mirrors.remove(0);
    [mirror.state].into_iter().chain(mirror.topics.iter().map(|topic| topic.state)).collect()
}

#[test]
fn a_mirror_is_paused_stopped_and_deleted() {
    use state::{MIRRORING, PAUSED, STOPPED, STOPPING};
    let broker = &mut Broker::start();
    mirror(broker);
    let steps: [(i8, &[&str], [i8; 3]); 7] = [
        (action::PAUSE, &[], [PAUSED; 3]),
        (action::RESUME, &["b"], [PAUSED, PAUSED, MIRRORING]),
        (action::STOP, &[], [STOPPING; 3]),
        (action::RESUME, &[], [MIRRORING; 3]),
        (action::FORCE_STOP, &["a"], [MIRRORING, STOPPED, MIRRORING]),
        (action::FORCE_STOP, &[], [STOPPED; 3]),
        (action::FORCE_STOP, &[], [STOPPED; 3]),
    ];
    assert_eq!(error(broker, &request(action::DELETE, &[])), ErrorCode::PolicyViolation);
    for (action, topics, expected) in steps {
        assert_eq!(error(broker, &request(action, topics)), ErrorCode::None, "{action}");
        assert_eq!(states(broker), expected, "{action}");
    }
    assert_eq!(error(broker, &request(action::DELETE, &[])), ErrorCode::None);
    assert_eq!(error(broker, &request(action::DESCRIBE, &[])), ErrorCode::ResourceNotFound);
    let origins =
        broker.request(0, &request(action::DESCRIBE_TOPICS, &["a", "a", "other"])).mirrors;
    let [origin] = origins.as_slice() else { panic!("one topic: {origins:?}") };
    assert_eq!((&*origin.name, &*origin.source_cluster_id), ("", "old"));
    assert_eq!(broker.request(0, &request(action::DESCRIBE_TOPICS, &[])).mirrors.len(), 1);
    assert_eq!(origin.topics[0].state, STOPPED);
}

#[test]
fn wrong_requests_change_nothing() {
    let broker = &mut Broker::start();
    for action in [action::ALTER, action::PAUSE, action::FORCE_STOP, action::DELETE] {
        assert_eq!(error(broker, &request(action, &[])), ErrorCode::ResourceNotFound, "{action}");
    }
    let create_it = with_settings(action::CREATE, &SETTINGS);
    let long = CommandError::new(ErrorCode::InvalidConfig, "é".repeat(40_000));
    let (_, refused) = probed(broker, &create_it, Err(long));
    assert_eq!(code(refused.error_code), ErrorCode::InvalidConfig);
    assert_eq!(broker.image.mirrors().len(), 0);

    mirror(broker);
    create(broker, "local", 1, &[]);
    assert_eq!(error(broker, &request(99, &[])), ErrorCode::InvalidRequest);
    let foreign = request(action::FORCE_STOP, &["a", "local"]);
    assert_eq!(error(broker, &foreign), ErrorCode::UnknownTopicOrPartition);
    assert_eq!(states(broker), [state::MIRRORING; 3]);
}

#[test]
fn altered_settings_must_lead_to_the_same_cluster() {
    let broker = &mut Broker::start();
    mirror(broker);
    let alter = with_settings(action::ALTER, &[("sasl.password", ""), ("topics.exclude", "x")]);
    let (probe, refused) = probed(broker, &alter, Ok(source("other")));
    assert_eq!(code(refused.error_code), ErrorCode::InconsistentClusterId);
    assert!(probe.settings.0.keys().eq(["bootstrap.servers", "topics.exclude"]));
    assert_ne!(broker.image.mirror("m").expect("it exists").settings, probe.settings);
    probed(broker, &alter, Ok(source("old")));
    assert_eq!(broker.image.mirror("m").expect("it exists").settings, probe.settings);
}

#[test]
fn a_secret_stays_behind_its_placeholder_and_follows_no_new_address() {
    let broker = &mut Broker::start();
    let hidden = ("sasl.password", "[hidden]");
    let copied = with_settings(action::CREATE, &[SETTINGS[0], hidden]);
    assert_eq!(error(broker, &copied), ErrorCode::InvalidRequest);

    mirror(broker);
    let moved = ("bootstrap.servers", "new:9092");
    for changes in [&[moved][..], &[moved, hidden]] {
        let refused = broker.request(0, &with_settings(action::ALTER, changes));
        let message = refused.error_message.expect("it is refused");
        assert!(message.starts_with("sasl.password: send the secret again"), "{message}");
    }
    for changes in [[hidden, ("topics.exclude", "x")], [moved, SETTINGS[1]]] {
        probed(broker, &with_settings(action::ALTER, &changes), Ok(source("old")));
        let stored = &broker.image.mirror("m").expect("it exists").settings;
        assert_eq!(stored.get("sasl.password"), Some("s3cret"));
        assert_eq!(stored.get("topics.exclude"), Some("x"));
    }
}

#[test]
fn a_check_only_reports() {
    let broker = &mut Broker::start();
    let found = MirrorProbeResult { topics: vec![("a".to_owned(), 3)], ..source("old") };
    let (probe, response) = probed(broker, &with_settings(action::CHECK, &SETTINGS), Ok(found));
    let checked = &response.mirrors[0];
    assert!(probe.is_thorough && checked.findings.is_empty());
    assert_eq!((&*checked.source_cluster_id, checked.topics[0].partition_count), ("old", 3));
    assert_eq!(broker.image.mirrors().len(), 0);

    mirror(broker);
    let other = with_settings(action::CHECK, &SETTINGS[..1]);
    let (_, response) = probed(broker, &other, Ok(source("old")));
    assert_eq!(&*response.mirrors[0].findings[0].kind, finding::CONFLICT);
}

#[test]
fn waiting_probes_are_limited_in_number_and_time_out() {
    let broker = &mut Broker::start();
    let check = MirrorRequest { timeout_ms: 1_000, ..with_settings(action::CHECK, &SETTINGS) };
    let connections = [(); 8].map(|()| broker.connect());
    for connection in connections {
        broker.send_on(connection, 0, &check);
    }
    assert_eq!(error(broker, &check), ErrorCode::ThrottlingQuotaExceeded);
    broker.advance_time(1_001);
    for connection in connections {
        let response = broker.response_on::<MirrorRequest>(connection, 0).expect("an answer");
        assert_eq!(code(response.error_code), ErrorCode::RequestTimedOut);
    }
    assert!(broker.node.mirror_state().take_probes().is_empty());
    assert_eq!(probed(broker, &check, Ok(source("old"))).1.error_code, 0);
}

#[test]
fn a_description_has_progress_and_findings_and_no_secret() {
    let broker = &mut Broker::start();
    mirror(broker);
    let (node, at_ms) = (Arc::clone(&broker.node), broker.now.monotonic_ms);
    let topic = broker.image.mirror_topic("a").expect("a copy").id;
    let position = MirrorPosition {
        lacks_manifest: false,
        leader_epoch: LeaderEpoch(100),
        log_start: Offset(0),
        log_end: EndOffset(0),
        high_watermark: EndOffset(0),
        last_stable: EndOffset(0),
        latest_epoch: LeaderEpoch::NONE,
        is_compacted: false,
    };
    let (source_end, contact_ms) = (Some(EndOffset(7)), Some(at_ms));
    let progress = MirrorProgress { position, source_end, contact_ms, offsets_per_second: 2 };
    let board = node.mirror_state();
    board.set_progress(TopicPartition { topic, partition: PartitionIndex(1) }, progress);
    let (subject, message) = ("alice".to_owned(), "missing".to_owned());
    let note =
        MirrorDiagnostic { kind: finding::MISSING_USER, subject, message, is_blocker: false };
    board.set_diagnostics("m", vec![note], at_ms);
    board.set_source_problem("m", Some("refused".to_owned()));
    broker.advance_time(40);

    let all = MirrorRequest { action: action::DESCRIBE, ..Default::default() };
    let described = broker.request(0, &all).mirrors.remove(0);
    assert!(described.settings.iter().map(|one| &*one.value).eq(["old:9092", "[hidden]"]));
    let findings = described.findings.iter().map(|one| (&*one.kind, one.is_blocker));
    assert!(findings.eq([(finding::MISSING_USER, false), (finding::SOURCE, true)]));
    let [led] = described.topics[0].partitions.as_slice() else { panic!("{described:?}") };
    assert_eq!((led.partition_index, led.high_watermark, led.source_end), (1, 0, 7));
    assert_eq!((led.contact_age_ms, described.survey_age_ms), (40, 40));
}

#[derive(Default)]
struct Denying(Mutex<Option<Operation>>);

impl Authorizer for Denying {
    fn authorize(&self, _: &RequestContext, operation: Operation, _: Resource<'_>) -> Verdict {
        if *self.0.lock() == Some(operation) { Verdict::Denied } else { Verdict::Allowed }
    }
}

/// Clients of all releases decide by the kind whether a cut-over is complete.
#[test]
fn a_finding_about_a_hidden_topic_keeps_its_kind() {
    let broker = &mut Broker::start_with(Options::with_acls());
    mirror(broker);
    broker.grant("User:u", acl::Operation::Describe, acl::Resource::CLUSTER);
    let kinds = [finding::DIFFERENCE, finding::OPEN_TRANSACTION, finding::ACTIVE_JOB];
    let notes = kinds.map(|kind| {
        let (subject, message) = ("a".to_owned(), "Topic 'a' differs.".to_owned());
        MirrorDiagnostic { kind, subject, message, is_blocker: true }
    });
    broker.node.mirror_state().set_diagnostics("m", notes.into(), broker.now.monotonic_ms);
    let user = broker.connect_as("User:u");
    let described = broker.request_on(user, 0, &request(action::DESCRIBE, &[])).mirrors.remove(0);
    assert!(described.findings.iter().map(|one| &*one.kind).eq(kinds));
    for one in &described.findings {
        assert!(one.is_blocker && one.message.starts_with("[hidden] "), "{one:?}");
    }
}

#[test]
fn each_action_needs_its_permission() {
    let denying = Arc::new(Denying::default());
    let broker =
        &mut Broker::start_with(Options { authorizer: denying.clone(), ..Options::default() });
    mirror(broker);
    *denying.0.lock() = Some(Operation::Alter);
    for action in action::CHECK..=action::RECOVER {
        assert_eq!(error(broker, &request(action, &[])), ErrorCode::ClusterAuthorizationFailed);
    }
    assert!(broker.node.mirror_state().take_probes().is_empty());
    assert_eq!(states(broker), [MirrorState::Mirroring.code(); 3]);

    *denying.0.lock() = Some(Operation::Describe);
    let refused = error(broker, &request(action::DESCRIBE, &[]));
    assert_eq!(refused, ErrorCode::ClusterAuthorizationFailed);
    // A node has CLUSTER_ACTION, and names the topics.
    let progress = broker.request(0, &request(action::DESCRIBE, &["a"]));
    assert_eq!(progress.mirrors[0].topics.len(), 1);
    let hidden = broker.request(0, &request(action::DESCRIBE_TOPICS, &["a"]));
    assert_eq!((hidden.error_code, hidden.mirrors.len()), (0, 0));
}
