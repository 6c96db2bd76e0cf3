//! Tests AlterConfigs and IncrementalAlterConfigs.

use crate::admin::records::producers;
use crate::admin::{Outcome, bad, bare, create, good, outcome, text};
use crate::support::{Broker, produce_as};
use headwater_metadata::image::{ConfigResource, ConfigResourceKind};
use headwater_protocol::messages::{alter_configs, incremental_alter_configs};
use headwater_types::{ErrorCode, ProducerId};
use incremental_alter_configs::IncrementalAlterConfigsRequest;
use std::sync::Arc;

const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const LOGGER: i8 = 8;
const CLIENT_METRICS: i8 = 16;
const GROUP: i8 = 32;

const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;

type Change<'a> = (&'a str, i8, Option<&'a str>);

fn resource(
    resource_type: i8,
    name: &str,
    changes: &[Change<'_>],
) -> incremental_alter_configs::AlterConfigsResource {
    use incremental_alter_configs::{AlterConfigsResource, AlterableConfig};
    let configs = changes.iter().map(|&(name, config_operation, value)| AlterableConfig {
        name: text(name),
        config_operation,
        value: value.map(text),
        ..AlterableConfig::default()
    });
    AlterConfigsResource {
        resource_type,
        resource_name: text(name),
        configs: configs.collect(),
        ..AlterConfigsResource::default()
    }
}

fn request(
    resources: Vec<incremental_alter_configs::AlterConfigsResource>,
) -> IncrementalAlterConfigsRequest {
    IncrementalAlterConfigsRequest { resources, ..IncrementalAlterConfigsRequest::default() }
}

fn results_of(
    response: &incremental_alter_configs::IncrementalAlterConfigsResponse,
) -> Vec<Outcome> {
    let responses = response.responses.iter();
    responses
        .map(|one| outcome(&one.resource_name, one.error_code, one.error_message.as_ref()))
        .collect()
}

fn value(broker: &Broker, kind: ConfigResourceKind, name: &str, config: &str) -> Option<String> {
    let resource = ConfigResource { kind, name: Arc::from(name) };
    broker.image.configs(&resource)?.get(config).map(ToString::to_string)
}

#[test]
fn configs_are_set_deleted_appended_to_and_subtracted_from() {
    let mut broker = Broker::start();
    create(&mut broker, "t", 1, &[("retention.ms", "1000")]);
    let steps: [(Change<'_>, Option<&str>); 6] = [
        (("cleanup.policy", APPEND, Some("compact")), Some("delete,compact")),
        (("cleanup.policy", APPEND, Some("compact")), Some("delete,compact")),
        (("cleanup.policy", SUBTRACT, Some("delete")), Some("compact")),
        (("cleanup.policy", SET, Some("delete")), Some("delete")),
        (("cleanup.policy", DELETE, None), None),
        (("retention.ms", SET, Some("5000")), None),
    ];
    for (change, expected) in steps {
        let response = broker.request(1, &request(vec![resource(TOPIC, "t", &[change])]));
        assert_eq!(results_of(&response), [good("t")], "{change:?}");
        let found = value(&broker, ConfigResourceKind::Topic, "t", "cleanup.policy");
        assert_eq!(found.as_deref(), expected, "{change:?}");
    }
    let kept = value(&broker, ConfigResourceKind::Topic, "t", "retention.ms");
    assert_eq!(kept.as_deref(), Some("5000"));
}

#[test]
fn every_kind_of_resource_can_be_altered() {
    let mut broker = Broker::start();
    create(&mut broker, "t", 1, &[]);
    let response = broker.request(
        1,
        &request(vec![
            resource(TOPIC, "t", &[("retention.ms", SET, Some("1000"))]),
            resource(BROKER, "", &[("log.retention.ms", SET, Some("2000"))]),
            resource(BROKER, "1", &[("log.retention.ms", SET, Some("3000"))]),
            resource(GROUP, "g", &[("consumer.session.timeout.ms", SET, Some("46000"))]),
        ]),
    );
    assert_eq!(results_of(&response), ["t", "", "1", "g"].map(good));
    use ConfigResourceKind as Kind;
    for (kind, name, config, expected) in [
        (Kind::Topic, "t", "retention.ms", "1000"),
        (Kind::Broker, "", "log.retention.ms", "2000"),
        (Kind::Broker, "1", "log.retention.ms", "3000"),
        (Kind::Group, "g", "consumer.session.timeout.ms", "46000"),
    ] {
        assert_eq!(value(&broker, kind, name, config).as_deref(), Some(expected), "{config}");
    }
    let settings = &broker.node.view().settings;
    assert_eq!(settings.num_partitions, 1, "the settings in force were resolved anew");
}

#[test]
fn a_config_that_would_take_no_effect_is_refused() {
    let mut broker = Broker::start();
    let response = broker.request(
        1,
        &request(vec![
            resource(BROKER, "", &[("retention.ms", SET, Some("-1"))]),
            resource(CLIENT_METRICS, "sub", &[("interval.ms", SET, Some("4000"))]),
        ]),
    );
    let expected = [
        ("", "brokers have no config 'retention.ms'; write log.retention.ms"),
        ("sub", "brokers collect no metrics of clients; read them from the clients"),
    ];
    let expected = expected.map(|(name, text)| bad(name, ErrorCode::InvalidRequest, text));
    assert_eq!(results_of(&response), expected);
    let replaced = replace(&mut broker, &[(BROKER, "", &[("retention.ms", Some("-1"))])], false);
    assert_eq!(replaced, expected[..1]);
    assert_eq!(broker.image.config_resources().count(), 0);
}

#[test]
fn spaces_around_an_item_do_not_keep_it_in_a_list() {
    let mut broker = Broker::start();
    create(&mut broker, "t", 1, &[("cleanup.policy", "compact, delete")]);
    let change = ("cleanup.policy", SUBTRACT, Some("delete"));
    broker.request(1, &request(vec![resource(TOPIC, "t", &[change])]));
    let policy = value(&broker, ConfigResourceKind::Topic, "t", "cleanup.policy");
    assert_eq!(policy.as_deref(), Some("compact"));
}

#[test]
fn every_failure_has_kafkas_code_and_message() {
    let mut broker = Broker::start();
    for name in ["a", "b", "c", "d", "e", "f"] {
        create(&mut broker, name, 1, &[]);
    }
    let one = ("retention.ms", SET, Some("1"));
    let threads = ("num.io.threads", SET, Some("9"));
    use ErrorCode::{InvalidConfig, InvalidRequest, UnknownTopicOrPartition};
    let cases = [
        (
            resource(TOPIC, "nosuch", &[one]),
            UnknownTopicOrPartition,
            "The topic 'nosuch' does not exist.",
        ),
        (resource(TOPIC, "", &[one]), InvalidRequest, "Default topic resources are not allowed."),
        (
            resource(TOPIC, "a", &[("nope", SET, Some("1"))]),
            InvalidConfig,
            "Unknown topic config name: nope",
        ),
        (
            resource(TOPIC, "b", &[("retention.ms", SET, Some("x"))]),
            InvalidConfig,
            "Invalid value x for configuration retention.ms: Not a number of type LONG",
        ),
        (
            resource(TOPIC, "c", &[("retention.ms", SET, None)]),
            InvalidRequest,
            "Null value not supported for : retention.ms",
        ),
        (resource(TOPIC, "d", &[one, one]), InvalidRequest, "Error due to duplicate config keys"),
        (
            resource(TOPIC, "e", &[("retention.ms", APPEND, Some("1"))]),
            InvalidConfig,
            "Can't APPEND to key retention.ms because its type is not LIST.",
        ),
        (
            resource(TOPIC, "f", &[("retention.ms", 9, Some("1"))]),
            InvalidRequest,
            "Unknown operations type 9",
        ),
        (
            resource(BROKER, "2", &[threads]),
            InvalidRequest,
            "Unexpected broker id, expected 1, but received 2",
        ),
        (
            resource(BROKER, "x", &[threads]),
            InvalidRequest,
            "Node id must be an integer, but it is: x",
        ),
        (
            resource(BROKER, "1", &[("node.id", SET, Some("9"))]),
            InvalidRequest,
            "Cannot update these configs dynamically: [node.id]",
        ),
        (
            resource(CLIENT_METRICS, "bad", &[("nope", SET, Some("1"))]),
            InvalidRequest,
            "Unknown client metrics configuration: nope",
        ),
        (resource(1, "x", &[one]), InvalidRequest, "Unknown resource type 1"),
        (resource(99, "x", &[one]), InvalidRequest, "Unknown resource type 99"),
        (
            resource(LOGGER, "2", &[("root", SET, Some("DEBUG"))]),
            InvalidRequest,
            "Unexpected node id. Expected 1, but received 2",
        ),
        (
            resource(LOGGER, "", &[("root", SET, Some("DEBUG"))]),
            InvalidRequest,
            "Node id must be an integer, but it is: ",
        ),
        (
            resource(LOGGER, "1", &[("root", APPEND, Some("DEBUG"))]),
            InvalidRequest,
            "APPEND operation is not allowed for the BROKER_LOGGER resource",
        ),
    ];
    let expected: Vec<_> =
        cases.iter().map(|(one, code, text)| bad(&one.resource_name, *code, text)).collect();
    let response = broker.request(1, &request(cases.into_iter().map(|(one, _, _)| one).collect()));
    assert_eq!(results_of(&response), expected);
    assert_eq!(broker.image.config_resources().count(), 0);
}

#[test]
fn an_unknown_logger_cannot_be_set() {
    let mut broker = Broker::start();
    let asked = request(vec![resource(LOGGER, "1", &[("kafka.log", SET, Some("DEBUG"))])]);
    let response = broker.request(1, &asked);
    let expected = bad("1", ErrorCode::InvalidConfig, "Logger kafka.log does not exist!");
    assert_eq!(results_of(&response), [expected]);
    let response = broker.request(1, &request(vec![resource(LOGGER, "1", &[])]));
    assert_eq!(results_of(&response), [good("1")]);
}

#[test]
fn a_resource_named_twice_is_not_altered_at_all() {
    let mut broker = Broker::start();
    create(&mut broker, "t", 1, &[]);
    let response = broker.request(
        1,
        &request(vec![
            resource(TOPIC, "t", &[("retention.ms", SET, Some("1"))]),
            resource(TOPIC, "t", &[("cleanup.policy", SET, Some("compact"))]),
        ]),
    );
    let text = "Each resource must appear at most once.";
    let refused = bad("t", ErrorCode::InvalidRequest, text);
    assert_eq!(results_of(&response), [refused.clone(), refused]);
    assert_eq!(value(&broker, ConfigResourceKind::Topic, "t", "retention.ms"), None);
}

#[test]
fn validating_only_changes_nothing() {
    let mut broker = Broker::start();
    create(&mut broker, "t", 1, &[]);
    let asked = IncrementalAlterConfigsRequest {
        validate_only: true,
        ..request(vec![resource(TOPIC, "t", &[("retention.ms", SET, Some("1"))])])
    };
    assert_eq!(results_of(&broker.request(0, &asked)), [good("t")]);
    assert_eq!(value(&broker, ConfigResourceKind::Topic, "t", "retention.ms"), None);
}

#[test]
fn the_request_times_out_as_configured_if_the_controller_does_not_reply() {
    let mut broker = Broker::start();
    create(&mut broker, "t", 1, &[]);
    broker.controller_answers = false;
    let asked = request(vec![
        resource(TOPIC, "t", &[("retention.ms", SET, Some("1"))]),
        resource(1, "x", &[]),
    ]);
    broker.send(1, &asked);
    broker.advance_time(29_999);
    assert!(broker.response::<IncrementalAlterConfigsRequest>(1).is_none());
    broker.advance_time(1);
    let response = broker.response::<IncrementalAlterConfigsRequest>(1).expect("an answer");
    let expected = [
        bare("t", ErrorCode::RequestTimedOut),
        bad("x", ErrorCode::InvalidRequest, "Unknown resource type 1"),
    ];
    assert_eq!(results_of(&response), expected);
}

#[test]
fn too_many_resources_are_rejected_with_a_bounded_response() {
    let mut broker = Broker::start();
    let wide = [("retention.ms", SET, Some("1")); 20_001];
    let response = broker.request(1, &request(vec![resource(TOPIC, "t", &wide)]));
    let text = "Unable to perform excessively large batch operation.";
    assert_eq!(results_of(&response), [bad("t", ErrorCode::PolicyViolation, text)]);
    let many = (0..50_000).map(|n| resource(TOPIC, &n.to_string(), &[])).collect();
    let response = broker.request(1, &request(many));
    assert_eq!(response.responses.len(), 20_000);
    let policy = ErrorCode::PolicyViolation.code();
    assert!(response.responses.iter().all(|one| one.error_code == policy));
}

/// Pairs of config name and value. `None` is sent as a null value.
type Entries<'a> = &'a [(&'a str, Option<&'a str>)];

/// Sends the legacy AlterConfigs with these resources and their configs.
fn replace(
    broker: &mut Broker,
    resources: &[(i8, &str, Entries<'_>)],
    validate_only: bool,
) -> Vec<Outcome> {
    use alter_configs::{AlterConfigsRequest, AlterConfigsResource, AlterableConfig};
    let resources = resources.iter().map(|&(resource_type, name, configs)| AlterConfigsResource {
        resource_type,
        resource_name: text(name),
        configs: configs
            .iter()
            .map(|&(name, value)| AlterableConfig {
                name: text(name),
                value: value.map(text),
                ..AlterableConfig::default()
            })
            .collect(),
        ..AlterConfigsResource::default()
    });
    let request = AlterConfigsRequest {
        resources: resources.collect(),
        validate_only,
        ..AlterConfigsRequest::default()
    };
    let response = broker.request(2, &request);
    let responses = response.responses.iter();
    responses
        .map(|one| outcome(&one.resource_name, one.error_code, one.error_message.as_ref()))
        .collect()
}

#[test]
fn legacy_alter_configs_replaces_all_configs() {
    let mut broker = Broker::start();
    create(&mut broker, "t", 1, &[("retention.ms", "1"), ("cleanup.policy", "compact")]);
    let change: &[_] = &[("retention.ms", Some("2"))];
    assert_eq!(replace(&mut broker, &[(TOPIC, "t", change)], true), [good("t")]);
    let policy = |broker: &Broker| value(broker, ConfigResourceKind::Topic, "t", "cleanup.policy");
    assert_eq!(policy(&broker).as_deref(), Some("compact"), "only checked");
    assert_eq!(replace(&mut broker, &[(TOPIC, "t", change)], false), [good("t")]);
    assert_eq!(policy(&broker), None, "it was not named");
    let retention = value(&broker, ConfigResourceKind::Topic, "t", "retention.ms");
    assert_eq!(retention.as_deref(), Some("2"));
}

#[test]
fn legacy_alter_configs_fails_with_kafkas_codes_and_messages() {
    let mut broker = Broker::start();
    for name in ["a", "b"] {
        create(&mut broker, name, 1, &[]);
    }
    let one: &[_] = &[("retention.ms", Some("1"))];
    let outcomes = replace(
        &mut broker,
        &[
            (TOPIC, "nosuch", one),
            (TOPIC, "a", &[("retention.ms", None)]),
            (TOPIC, "b", &[("retention.ms", Some("1")), ("retention.ms", Some("2"))]),
            (LOGGER, "1", &[("root", Some("INFO"))]),
            (BROKER, "2", &[("num.io.threads", Some("9"))]),
            (1, "x", &[]),
            (GROUP, "g", &[]),
            (GROUP, "g", &[]),
        ],
        false,
    );
    use ErrorCode::{InvalidRequest, UnknownTopicOrPartition};
    let twice = bad("g", InvalidRequest, "Each resource must appear at most once.");
    let expected = [
        bad("nosuch", UnknownTopicOrPartition, "The topic 'nosuch' does not exist."),
        bad("a", InvalidRequest, "Null value not supported for : retention.ms"),
        bad("b", InvalidRequest, "Error due to duplicate config keys"),
        bad("1", InvalidRequest, "Unknown resource type 8"),
        bad("2", InvalidRequest, "Unexpected broker id, expected 1, but received 2"),
        bad("x", InvalidRequest, "Unknown resource type 1"),
        twice.clone(),
        twice,
    ];
    assert_eq!(outcomes, expected);
}

#[test]
fn a_new_producer_id_expiration_applies_to_old_partitions_and_after_a_restart() {
    let mut broker = Broker::start();
    create(&mut broker, "t", 1, &[]);
    let known_after_a_second = |broker: &mut Broker, id| {
        produce_as(broker, "t", 0, 1, ProducerId(id));
        broker.advance_time(1_000);
        assert!(broker.apply_retention().is_empty());
        producers(broker, &[("t", &[0])])[0].partitions[0].active_producers.len()
    };
    assert_eq!(known_after_a_second(&mut broker, 7), 1);
    let change = ("producer.id.expiration.ms", SET, Some("500"));
    assert_eq!(
        results_of(&broker.request(1, &request(vec![resource(BROKER, "", &[change])]))),
        [good("")]
    );
    assert_eq!(known_after_a_second(&mut broker, 8), 0);
    broker.kill_and_restart();
    assert_eq!(known_after_a_second(&mut broker, 9), 0);
}
