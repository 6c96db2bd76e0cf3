//! Tests requests for features that are disabled or unused. The expected responses are those of Apache Kafka 4.3.1.

use crate::admin::{Outcome, bad, bare, code, create, outcome, text};
use crate::support::Broker;
use headwater_protocol::messages::*;
use headwater_types::ErrorCode;

#[test]
fn acls_are_disabled() {
    let mut broker = Broker::start();
    let response = broker.request(3, &describe_acls::DescribeAclsRequest::default());
    assert_eq!(
        outcome("", response.error_code, response.error_message.as_ref()),
        bad("", ErrorCode::SecurityDisabled, "No Authorizer is configured on the broker")
    );
    let no_authorizer = bad("", ErrorCode::SecurityDisabled, "No Authorizer is configured.");
    let request = create_acls::CreateAclsRequest {
        creations: vec![create_acls::AclCreation::default(); 2],
        ..Default::default()
    };
    let told: Vec<_> = broker.request(3, &request).results;
    let told = told.iter().map(|one| outcome("", one.error_code, one.error_message.as_ref()));
    assert_eq!(told.collect::<Vec<_>>(), vec![no_authorizer.clone(); 2]);
    let request = delete_acls::DeleteAclsRequest {
        filters: vec![delete_acls::DeleteAclsFilter::default()],
        ..Default::default()
    };
    let told = broker.request(3, &request).filter_results;
    let told = told.iter().map(|one| outcome("", one.error_code, one.error_message.as_ref()));
    assert_eq!(told.collect::<Vec<_>>(), [no_authorizer]);
}

#[test]
fn there_are_no_quotas() {
    use describe_client_quotas::{ComponentData, DescribeClientQuotasRequest};
    let mut broker = Broker::start();
    let mut ask = |filter: &[(&str, i8)]| {
        let component = |(entity_type, match_type): &(&str, i8)| ComponentData {
            entity_type: text(entity_type),
            match_type: *match_type,
            ..Default::default()
        };
        let components = filter.iter().map(component).collect();
        let request = DescribeClientQuotasRequest { components, ..Default::default() };
        let response = broker.request(1, &request);
        let entries = response.entries.map(|entries| entries.len());
        (code(response.error_code), response.error_message.map(|text| text.to_string()), entries)
    };
    for sound in [&[][..], &[("user", 2)], &[("user", 0), ("client-id", 1)], &[("ip", 0)]] {
        assert_eq!(ask(sound), (ErrorCode::None, Some(String::new()), Some(0)), "{sound:?}");
    }
    let mut refused = |filter: &[(&str, i8)], error, message: &str| {
        assert_eq!(ask(filter), (error, Some(message.to_owned()), None));
    };
    refused(&[("foo", 0)], ErrorCode::UnsupportedVersion, "Unsupported entity type foo");
    refused(&[("", 0)], ErrorCode::InvalidRequest, "Invalid empty entity type.");
    refused(&[("user", 9)], ErrorCode::InvalidRequest, "Unknown match type 9");
    refused(
        &[("user", 2), ("user", 2)],
        ErrorCode::InvalidRequest,
        "Entity type user cannot appear more than once in the filter.",
    );
    refused(
        &[("user", 2), ("ip", 2)],
        ErrorCode::InvalidRequest,
        "Invalid entity filter component combination. IP filter component should not be used with \
         user or clientId filter component.",
    );
}

#[test]
fn there_are_no_scram_users() {
    use describe_user_scram_credentials::{DescribeUserScramCredentialsRequest, UserName};
    let mut broker = Broker::start();
    let mut ask = |users: Option<&[&str]>| -> Vec<Outcome> {
        let named = |name: &&str| UserName { name: text(name), ..Default::default() };
        let users = users.map(|users| users.iter().map(named).collect());
        let request = DescribeUserScramCredentialsRequest { users, ..Default::default() };
        let response = broker.request(0, &request);
        assert_eq!(code(response.error_code), ErrorCode::None);
        let results = response.results.iter();
        results.map(|one| outcome(&one.user, one.error_code, one.error_message.as_ref())).collect()
    };
    assert_eq!(ask(None), []);
    let missing = "Attempt to describe a user credential that does not exist: b";
    let twice = "Cannot describe SCRAM credentials for the same user twice in a single request: a";
    assert_eq!(
        ask(Some(&["a", "b", "a"])),
        [
            bad("a", ErrorCode::DuplicateResource, twice),
            bad("b", ErrorCode::ResourceNotFound, missing)
        ]
    );
}

#[test]
fn delegation_tokens_need_an_authenticated_connection() {
    let mut broker = Broker::start();
    let not_allowed = ErrorCode::DelegationTokenRequestNotAllowed.code();
    let created =
        broker.request(3, &create_delegation_token::CreateDelegationTokenRequest::default());
    assert_eq!(created.error_code, not_allowed);
    assert_eq!((&*created.principal_type, &*created.principal_name), ("User", "ANONYMOUS"));
    let renewed =
        broker.request(2, &renew_delegation_token::RenewDelegationTokenRequest::default());
    assert_eq!((renewed.error_code, renewed.expiry_timestamp_ms), (not_allowed, -1));
    let expired =
        broker.request(2, &expire_delegation_token::ExpireDelegationTokenRequest::default());
    assert_eq!((expired.error_code, expired.expiry_timestamp_ms), (not_allowed, -1));
    let request = describe_delegation_token::DescribeDelegationTokenRequest::default();
    assert_eq!(broker.request(3, &request).error_code, not_allowed);
}

#[test]
fn without_transactions_none_is_listed_or_described() {
    let mut broker = Broker::start();
    let request = list_transactions::ListTransactionsRequest {
        state_filters: ["Ongoing", "foo", "ongoing"].map(text).to_vec(),
        ..Default::default()
    };
    let response = broker.request(2, &request);
    assert_eq!(code(response.error_code), ErrorCode::None);
    assert_eq!(response.unknown_state_filters, ["foo", "ongoing"].map(text));
    assert!(response.transaction_states.is_empty());
    let request = describe_transactions::DescribeTransactionsRequest {
        transactional_ids: ["a", ""].map(text).to_vec(),
        ..Default::default()
    };
    let states = broker.request(0, &request).transaction_states;
    let told: Vec<_> =
        states.iter().map(|one| bare(&one.transactional_id, code(one.error_code))).collect();
    let expected =
        [bare("a", ErrorCode::TransactionalIdNotFound), bare("", ErrorCode::InvalidRequest)];
    assert_eq!(told, expected);
}

#[test]
fn no_election_is_needed_if_every_partition_has_its_preferred_leader() {
    use elect_leaders::{ElectLeadersRequest, TopicPartitions};
    let mut broker = Broker::start();
    create(&mut broker, "t", 1, &[]);
    let mut ask = |election_type, named: Option<&[(&str, &[i32])]>, timeout_ms| {
        let topic = |(topic, partitions): &(&str, &[i32])| TopicPartitions {
            topic: text(topic),
            partitions: partitions.to_vec(),
            ..Default::default()
        };
        let topic_partitions = named.map(|named| named.iter().map(topic).collect());
        let request = ElectLeadersRequest {
            election_type,
            topic_partitions,
            timeout_ms,
            ..Default::default()
        };
        let response = broker.request(2, &request);
        let mut told: Vec<Outcome> = Vec::new();
        for topic in response.replica_election_results {
            for one in topic.partition_result {
                let name = format!("{}-{}", topic.topic, one.partition_id);
                told.push(outcome(name, one.error_code, one.error_message.as_ref()));
            }
        }
        (code(response.error_code), told)
    };
    let named: &[(&str, &[i32])] = &[("t", &[0, 7]), ("no", &[0])];
    let unknown = ErrorCode::UnknownTopicOrPartition;
    for election_type in [0, 1] {
        assert_eq!(ask(election_type, None, 1_000), (ErrorCode::None, Vec::new()));
        let not_needed = "Leader election not needed for topic partition.";
        let expected = vec![
            bad("t-0", ErrorCode::ElectionNotNeeded, not_needed),
            bad("t-7", unknown, "No such partition as t-7"),
            bad("no-0", unknown, "No such topic as no"),
        ];
        assert_eq!(ask(election_type, Some(named), 1_000), (ErrorCode::None, expected));
    }
    let long = "n".repeat(32_000);
    let cut = bad(&format!("{long}-0"), unknown, &format!("No such topic as {}", &long[..249]));
    assert_eq!(ask(0, Some(&[(&long, &[0])]), 1_000), (ErrorCode::None, vec![cut]));
    let one: &[(&str, &[i32])] = &[("t", &[0])];
    let invalid = ErrorCode::InvalidRequest;
    let expected = (invalid, vec![bad("t-0", invalid, "Unknown election type 5")]);
    assert_eq!(ask(5, Some(one), 1_000), expected);
    let late = ErrorCode::RequestTimedOut;
    assert_eq!(ask(0, Some(one), 0), (late, vec![bare("t-0", late)]));
}

#[test]
fn a_topic_id_takes_precedence_over_a_name() {
    let mut broker = Broker::start();
    let id = create(&mut broker, "t", 1, &[]);
    let ask = |broker: &mut Broker, version, name: &str, topic_id| {
        let topic = metadata::MetadataRequestTopic {
            name: Some(text(name)),
            topic_id,
            ..Default::default()
        };
        let request = metadata::MetadataRequest { topics: Some(vec![topic]), ..Default::default() };
        let told = broker.request(version, &request).topics.remove(0);
        (code(told.error_code), told.name.map(|name| name.to_string()))
    };
    let named = |name: &str| Some(name.to_owned());
    // Look up the topic by id, with an empty name. The Java consumer does that when it subscribes with a broker-side
    // regex.
    assert_eq!(ask(&mut broker, 13, "", id), (ErrorCode::None, named("t")));
    let mut other = id;
    other.0[15] ^= 1;
    assert_eq!(ask(&mut broker, 13, "t", other), (ErrorCode::UnknownTopicId, None));
    assert_eq!(ask(&mut broker, 11, "t", id), (ErrorCode::InvalidRequest, named("t")));
}
