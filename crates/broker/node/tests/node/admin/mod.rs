//! Tests the admin APIs through encoded frames. Covers each success and error case, and expects the error codes and
//! messages of Apache Kafka 4.3.1.

mod absent;
mod acls;
mod alter_configs;
mod configs;
mod folders;
mod hidden;
mod logins;
mod mirrors;
mod partitions;
mod quorum;
pub(crate) mod records;
mod rights;
mod rules;
mod tokens;
mod topics;
mod versions;

use crate::support::Broker;
use headwater_protocol::wire::Str;
use headwater_types::{ErrorCode, Uuid};

/// Converts a string to the protocol's type.
fn text(text: &str) -> Str {
    Str::from(text)
}

/// Converts a wire error code to an `ErrorCode`.
fn code(code: i16) -> ErrorCode {
    ErrorCode::from_code(code).expect("a code of Kafka's")
}

/// The name, error code and message of an item in a response.
type Outcome = (String, ErrorCode, Option<String>);

fn outcome(name: impl ToString, error_code: i16, message: Option<&Str>) -> Outcome {
    (name.to_string(), code(error_code), message.map(ToString::to_string))
}

fn good(name: &str) -> Outcome {
    (name.to_owned(), ErrorCode::None, None)
}

fn bad(name: &str, error: ErrorCode, message: &str) -> Outcome {
    (name.to_owned(), error, Some(message.to_owned()))
}

fn bare(name: &str, error: ErrorCode) -> Outcome {
    (name.to_owned(), error, None)
}

/// Creates a topic with the given partition count and configs, and returns its id.
fn create(broker: &mut Broker, name: &str, partitions: i32, configs: &[(&str, &str)]) -> Uuid {
    use headwater_protocol::messages::create_topics::*;
    let topic = CreatableTopic {
        name: text(name),
        num_partitions: partitions,
        replication_factor: 1,
        configs: configs
            .iter()
            .map(|(name, value)| CreatableTopicConfig {
                name: text(name),
                value: Some(text(value)),
                ..CreatableTopicConfig::default()
            })
            .collect(),
        ..CreatableTopic::default()
    };
    let request = CreateTopicsRequest { topics: vec![topic], ..CreateTopicsRequest::default() };
    let response = broker.request(7, &request);
    let [created] = response.topics.as_slice() else { panic!("one answer: {response:?}") };
    assert_eq!(code(created.error_code), ErrorCode::None, "{:?}", created.error_message);
    created.topic_id
}
