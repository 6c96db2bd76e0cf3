//! Tests the parts of the rules for topics that a broker enforces. The controller's parts are tested in `metadata`.

use crate::admin::records::delete;
use crate::admin::{create, text};
use crate::support::{Broker, Options, produce};
use headwater_protocol::messages::describe_configs::{
    DescribeConfigsRequest, DescribeConfigsResource,
};
use headwater_protocol::messages::metadata::{MetadataRequest, MetadataRequestTopic};
use headwater_types::ErrorCode;

fn start(rules: &'static str) -> Broker {
    Broker::start_with(Options { settings: vec![("topic.rules", rules)], ..Options::default() })
}

#[test]
fn a_protected_topic_keeps_its_records_and_says_that_it_is_protected() {
    let mut broker = start("ruled*:deletion.protection=true");
    for (name, own, is_protected) in
        [("own", "true", true), ("ruled", "false", true), ("free", "false", false)]
    {
        create(&mut broker, name, 1, &[("deletion.protection", own)]);
        produce(&mut broker, name, 0, 3);
        let expected = if is_protected { ErrorCode::PolicyViolation } else { ErrorCode::None };
        assert_eq!(delete(&mut broker, &[(name, &[(0, 2)])])[0].2, expected, "{name}");

        let resources = vec![DescribeConfigsResource {
            resource_type: 2,
            resource_name: text(name),
            configuration_keys: Some(vec![text("deletion.protection")]),
            ..Default::default()
        }];
        let response =
            broker.request(4, &DescribeConfigsRequest { resources, ..Default::default() });
        assert_eq!(response.results[0].configs[0].value, Some(text(&is_protected.to_string())));
    }
}

#[test]
fn a_rule_stops_automatic_creation_but_not_a_request() {
    let mut broker = start("*:auto.create=false,dev.*:auto.create=true");
    for (name, is_created) in [("typo", false), ("dev.a", true), ("__consumer_offsets", true)] {
        let topics =
            Some(vec![MetadataRequestTopic { name: Some(text(name)), ..Default::default() }]);
        let request =
            MetadataRequest { topics, allow_auto_topic_creation: true, ..Default::default() };
        let error = broker.request(9, &request).topics[0].error_code;
        assert_eq!(error, ErrorCode::UnknownTopicOrPartition.code());
        assert_eq!(broker.image.topic_named(name).is_some(), is_created, "{name}");
    }
    create(&mut broker, "typo", 1, &[]);
}
